package process

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/account"
	"github.com/strakefs/strake/internal/base/atomicfile"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/ui/internal/manage"
	"github.com/strakefs/strake/ui/internal/snapadmin"
)

// startManager starts accounts, alerts and the access to snapshots. Precondition: the process hosts the MGS.
func (p *Process) startManager(n *server.Node) {
	p.snapshots.Store(snapadmin.Start(n, p.stats))
	p.manager.Store(manage.Start(manage.Options{
		FSName: p.cfg.FSName, Node: n, Documents: n.Documents(), Health: p.dash.Verdicts().Health, Registry: p.stats, Log: p.log,
		OwnLedger: ledgerFile{path: p.homePath("alerts"), offline: p.isOffline},
	}))
}

// manage is strake user, strake alert and strake maintenance, and the same on the dashboard.
func (p *Process) manage(ctx context.Context, q manage.Request) (manage.Reply, error) {
	m := p.manager.Load()
	if m == nil {
		return manage.Reply{}, status.Errorf(status.NotConnected, "%v", errStarting)
	}
	return m.Do(ctx, q)
}

func (p *Process) accounts(ctx context.Context, fresh bool) (_ account.Book, confirmed bool) {
	if m := p.manager.Load(); m != nil {
		return m.Accounts(ctx, fresh)
	}
	return nil, false
}

// upkeep is for the report of the process that serves the MDT.
func (p *Process) upkeep(n *server.Node) health.Upkeep {
	u := health.Upkeep{Window: n.MaintenanceWindow(), Rotating: n.KeysRotating()}
	if m := p.manager.Load(); m != nil {
		u.Undelivered = m.Undelivered()
		u.Silences = m.Silences()
	}
	if s := p.snapshots.Load(); s != nil {
		u.Snapshots = s.Health()
	}
	return u
}

// ledgerFile implements alert.Store in the MDT's data directory. While that is out of use, the ledger is in memory only.
type ledgerFile struct {
	path    string
	offline func(dir string) bool
}

func (f ledgerFile) usable() bool { return f.path != "" && !f.offline(filepath.Dir(f.path)) }

// Load implements alert.Store.
func (f ledgerFile) Load() ([]byte, error) {
	if !f.usable() {
		return nil, nil
	}
	text, err := os.ReadFile(f.path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

// Save implements alert.Store.
func (f ledgerFile) Save(_ context.Context, ledger []byte) error {
	if !f.usable() {
		return errors.New("the MDT's directory is out of use")
	}
	return atomicfile.Replace(f.path, func(file *os.File) error {
		_, err := file.Write(ledger)
		return err
	})
}
