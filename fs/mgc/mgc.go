package mgc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/atomicfile"
	"github.com/strakefs/strake/internal/base/disks"
)

// Kinds of targets on the wire.
const (
	KindMDT = 1
	KindOST = 2
)

// Options of a new MGC.
type Options struct {
	// Import reaches the MGS. It belongs to the caller.
	Import *rpc.Import
	FSName string
	// SavePath is where the last configuration is kept; empty keeps none.
	SavePath string
	// SavePaths, if set, takes its place on a server with several disks. The first two get the configuration, and the newest of all is read.
	SavePaths func() []string
	Log       *slog.Logger
	// Stats is the process's tree, which gets the permanent parameters of every configuration; nil: they are ignored.
	Stats *stats.Registry
	// Clock hears the time of the MGS with every configuration that has it; it may be nil.
	Clock func(nowNsec int64)
}

// MGC is the MGS as seen from one process.
type MGC struct {
	o      Options
	ctx    context.Context
	cancel context.CancelFunc
	wait   sync.WaitGroup
	files  disks.Writer

	// applyMu keeps configurations in order while their parameters are applied.
	applyMu sync.Mutex
	applied *wirepb.Config // the last one; guarded by applyMu

	mu   sync.Mutex
	last *wirepb.Config // guarded by mu; never changed once it is here
	keep bool           // guarded by mu
}

// New makes an MGC.
func New(o Options) *MGC {
	m := &MGC{o: o}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

// Close ends Watch and every other goroutine.
func (m *MGC) Close() {
	m.cancel()
	m.wait.Wait()
}

// Last is the newest configuration seen, nil if there is none. It must not be changed.
func (m *MGC) Last() *wirepb.Config {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last
}

// Fetch asks the MGS for the configuration now, with the present space and state of every target, and keeps it.
func (m *MGC) Fetch(ctx context.Context) (*wirepb.Config, error) { return m.fetch(ctx, nil, 0, 0) }

// Refresh is Fetch of the changes alone. The space and state of the other targets stay as Last has them.
func (m *MGC) Refresh(ctx context.Context) (*wirepb.Config, error) {
	return m.fetch(ctx, m.Last(), 0, 0)
}

// assemble requests the pages of a configuration. The MGS holds the first request for up to wait while its version is known.
func (m *MGC) assemble(ctx context.Context, base *wirepb.Config, known uint64, wait time.Duration) (*wirepb.Config, error) {
	a := assembly{base: base}
	for {
		q := a.request()
		q.Fsname = []byte(m.o.FSName)
		q.Known = known
		q.WaitMsec = uint32(wait.Milliseconds())
		page := new(wirepb.Config)
		if err := m.o.Import.Do(ctx, &rpc.Request{Op: wire.OpConfig, Body: q, Reply: page}); err != nil {
			return nil, err
		}
		if c, err := a.add(page); c != nil || err != nil {
			return c, err
		}
		wait = 0
	}
}

// fetch is assemble, and makes the result the last configuration.
func (m *MGC) fetch(ctx context.Context, base *wirepb.Config, known uint64, wait time.Duration) (*wirepb.Config, error) {
	c, err := m.assemble(ctx, base, known, wait)
	if err != nil {
		return nil, fmt.Errorf("mgc: configuration: %w", err)
	}
	if m.o.Clock != nil && c.ClockNsec != 0 {
		m.o.Clock(c.ClockNsec)
	}
	m.mu.Lock()
	if overtakes(m.last, c) {
		m.mu.Unlock()
		return c, nil
	}
	newer := m.last == nil || m.last.Version != c.Version
	m.last = c
	keep := m.keep && newer
	m.mu.Unlock()
	m.applyParams()
	if keep {
		m.saveOrWarn(c)
	}
	return c, nil
}

// applyParams makes the last configuration's permanent parameters the process's. What registers later gets its own then.
// Before that the transport hears who is revoked, and the import where the replicas are.
func (m *MGC) applyParams() {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	c := m.Last()
	if m.applied != nil && m.applied.Version == c.Version && bytes.Equal(m.applied.Authorities, c.Authorities) {
		return
	}
	m.applied = c
	m.o.Import.SetReplicas(c)
	rpc.Learn(m.o.Import.Transport(), c)
	if m.o.Stats == nil {
		return
	}
	settings := make([]stats.Setting, len(c.Params))
	for i, p := range c.Params {
		settings[i] = stats.Setting{Pattern: string(p.Name), Value: string(p.Value)}
	}
	m.o.Stats.SetPermanent(settings, func(path string, err error) {
		m.o.Log.Warn("permanent parameter refused", "name", path, "err", err)
	})
}

// Keep writes the configuration to the file from now on, with the last one at once. Before it nothing is written: a data
// folder must be ours first.
func (m *MGC) Keep() {
	m.mu.Lock()
	m.keep = true
	c := m.last
	m.mu.Unlock()
	if c != nil {
		m.saveOrWarn(c)
	}
}

func (m *MGC) savePaths() []string {
	switch {
	case m.o.SavePaths != nil:
		return m.o.SavePaths()
	case m.o.SavePath != "":
		return []string{m.o.SavePath}
	}
	return nil
}

func (m *MGC) saveOrWarn(c *wirepb.Config) {
	paths := m.savePaths()
	for _, path := range paths[:min(len(paths), 2)] {
		if err := m.files.Write(path, func() error { return m.save(c, path) }); err != nil && !errors.Is(err, disks.ErrQueued) {
			m.o.Log.Warn("configuration not kept", "file", path, "err", err)
		}
	}
}

// silentTime is how long an MGS may be silent before a process that has a configuration kept starts from that.
const silentTime = 3 * time.Second

// First gets the configuration to start from: the MGS's as soon as ready says that it is enough, else the one kept from
// last time, after a short while if there is one. Without either it returns ctx's error, or the MGS's refusal at once.
func (m *MGC) First(ctx context.Context, ready func(*wirepb.Config) bool) (*wirepb.Config, error) {
	whole := ctx
	saved, err := m.Saved()
	m.o.Import.SetReplicas(saved)
	if err == nil && ready(saved) {
		short, cancel := context.WithTimeout(ctx, silentTime)
		defer cancel()
		ctx = short
	}
	if err = m.o.Import.Connect(ctx); errors.Is(err, rpc.ErrOtherFileSystem) {
		// The saved file system has no leader, and seems to have been replaced by a new one: only the given addresses count.
		m.o.Import.SetReplicas(nil)
		short, cancel := context.WithTimeout(whole, silentTime)
		defer cancel()
		ctx = short
		err = m.o.Import.Connect(ctx)
	}
	var known uint64 // none at first: the answer must not wait because we have kept what the MGS has
	var c *wirepb.Config
	for err == nil {
		if c, err = m.fetch(ctx, c, known, watchTime); err == nil {
			if ready(c) {
				return c, nil
			}
			known = c.Version
		}
	}
	if status.Of(err) == status.Refused {
		return nil, err
	}
	if errors.Is(err, rpc.ErrKeysReplaced) { // No server would take this node, so the saved configuration is of no use.
		return nil, fmt.Errorf("%w, and this node has missed that: start it with a new token", rpc.ErrKeysReplaced)
	}
	if c, saveErr := m.Saved(); saveErr == nil && ready(c) {
		m.o.Log.Warn("the MGS does not answer, starting from the configuration kept", "err", err)
		m.applyParams()
		return c, nil
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return nil, err
}

// save replaces the file whole: a crash leaves the old one or the new one.
func (m *MGC) save(c *wirepb.Config, path string) error {
	b, err := c.MarshalVT()
	if err != nil {
		return err
	}
	if m.o.SavePaths == nil { // A data directory that is gone must not be made anew where its disk was mounted.
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
	}
	return atomicfile.Write(path, b)
}

// configMax bounds a kept configuration that is believed.
const configMax = 64 << 20

// Saved reads the configuration kept at path; os.ErrNotExist if there is none. It is also Last then.
func (m *MGC) Saved() (*wirepb.Config, error) {
	var newest *wirepb.Config
	failure := os.ErrNotExist
	for _, path := range m.savePaths() {
		if c, err := m.load(path); err != nil {
			failure = err
		} else if c.Version >= newest.GetVersion() {
			newest = c
		}
	}
	if newest == nil {
		return nil, failure
	}
	newest.Authorities = nil // The credential says whom to trust: the node may have joined again since, after a restore.
	m.mu.Lock()
	m.last = newest
	m.mu.Unlock()
	return newest, nil
}

func (m *MGC) load(path string) (*wirepb.Config, error) {
	fi, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if fi.Size() > configMax {
		return nil, fmt.Errorf("mgc: %s has %d bytes, more than a configuration can have", path, fi.Size())
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	c := new(wirepb.Config)
	if err := c.UnmarshalVT(b); err != nil {
		return nil, fmt.Errorf("mgc: %s is no configuration: %w", path, err)
	}
	if string(c.Fsname) != m.o.FSName {
		return nil, fmt.Errorf("mgc: %s is the configuration of file system %q, not %q", path, c.Fsname, m.o.FSName)
	}
	return c, nil
}

// watchTime is how long the MGS holds a request for news; retryTime is the pause after one that failed.
const (
	watchTime = 30 * time.Second
	retryTime = time.Second
)

// Watch calls fn with each newer configuration, from one goroutine, until Close. fn must not change it.
func (m *MGC) Watch(fn func(*wirepb.Config)) {
	var seen uint64
	if c := m.Last(); c != nil { // now, not when the goroutine runs: a Fetch meanwhile is news to fn
		seen = c.Version
	}
	m.wait.Go(func() {
		for m.ctx.Err() == nil {
			c, err := m.fetch(m.ctx, m.Last(), seen, watchTime)
			if err != nil {
				select {
				case <-m.ctx.Done():
				case <-time.After(retryTime):
				}
				continue
			}
			if c.Version != seen {
				seen = c.Version
				fn(c)
			}
		}
	})
}

// Register enters a target and returns its place. It waits until the MGS has it on disk.
func (m *MGC) Register(ctx context.Context, q *wirepb.RegisterRequest) (*wirepb.RegisterReply, error) {
	r := new(wirepb.RegisterReply)
	if err := m.o.Import.Do(ctx, &rpc.Request{Op: wire.OpRegister, Body: q, Reply: r}); err != nil {
		return nil, fmt.Errorf("mgc: register: %w", err)
	}
	return r, nil
}

// Report tells the MGS how targets are.
func (m *MGC) Report(ctx context.Context, targets []*wirepb.Target) error {
	q := &wirepb.ReportRequest{Fsname: []byte(m.o.FSName), Targets: targets}
	if err := m.o.Import.Do(ctx, &rpc.Request{Op: wire.OpReport, Body: q}); err != nil {
		return fmt.Errorf("mgc: report: %w", err)
	}
	return nil
}
