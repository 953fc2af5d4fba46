package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/mdt"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// Words that the parameters backup, restored and spliced take beside a file's name.
const (
	wordCancel  = "cancel"
	wordAccept  = "accept"
	wordKeep    = "keep"
	wordDestroy = "destroy"
)

// backup is the backup of an MDT that runs, or the last one.
type backup struct {
	wait sync.WaitGroup
	last atomic.Pointer[lastBackup] // the newest that was completed, also by the schedule

	mu      sync.Mutex
	cancel  context.CancelFunc // nil while none runs; guarded by mu
	closed  bool               // guarded by mu
	file    string             // guarded by mu
	started time.Time          // guarded by mu
	took    time.Duration      // guarded by mu
	written int64              // guarded by mu
	made    boltdev.Backup     // guarded by mu
	err     error              // guarded by mu
}

// startBackups offers backups and starts their schedule. They belong to the node, so that they go on while another replica leads.
func (n *Node) startBackups() {
	n.loadLastBackup()
	if r := n.o.Stats; r != nil {
		r.Param("mdt."+n.FirstTarget()+".backup", "The last backup. Set to a file's name it makes one, set to cancel it ends the one that runs.",
			n.backup.text, func(text string) error { return n.startBackup(strings.TrimSpace(text)) })
	}
	n.startSchedule()
}

// registerRestore enters the parameters that settle a restore.
func (m *mds) registerRestore(n *Node) {
	r := n.o.Stats
	if r == nil {
		return
	}
	r.Param("mdt."+m.name+".spliced", "Files whose first bytes are older than the rest since a restore. Set to accept it forgets them.",
		func() string { return m.splicedText(m.ctx) }, func(text string) error {
			if text = strings.TrimSpace(text); text != wordAccept {
				return status.Errorf(status.Invalid, "spliced is set to %s, not to %q", wordAccept, text)
			}
			return m.mdt.AcceptSpliced(m.ctx)
		})
	r.Text("mdt."+m.name+".orphan_objects", "The objects with data that no file lists, and that are kept.", m.orphansText)
	r.Param("mdt."+m.name+".restored", "What is kept since the target was restored from a backup. Set to destroy or keep it settles that.",
		m.restoredText, func(text string) error {
			switch text := strings.TrimSpace(text); text {
			case wordDestroy, wordKeep:
				return m.objects.Settle(text == wordDestroy)
			default:
				return status.Errorf(status.Invalid, "restored is set to %s or %s, not to %q", wordDestroy, wordKeep, text)
			}
		})
}

// startBackup begins a backup, which goes on by itself.
func (n *Node) startBackup(file string) error {
	b, name := &n.backup, n.FirstTarget()
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case file == wordCancel && b.cancel != nil:
		b.cancel()
		return nil
	case file == wordCancel:
		return status.Errorf(status.Invalid, "no backup of %s runs", name)
	case !filepath.IsAbs(file):
		return status.Errorf(status.Invalid, "%q is no absolute path of a file", file)
	case b.closed:
		return status.Errorf(status.Stopping, "%s is stopping", name)
	case b.cancel != nil:
		return status.Errorf(status.Busy, "a backup of %s to %s runs", name, b.file)
	}
	ctx, cancel := context.WithCancel(context.Background())
	b.cancel, b.file, b.started, b.written, b.err, b.made = cancel, file, time.Now(), 0, nil, boltdev.Backup{}
	o := boltdev.BackupOptions{Path: file, Progress: b.progress}
	b.wait.Go(func() {
		defer cancel()
		made, _, err := n.backUp(ctx, o)
		if errors.Is(err, context.Canceled) {
			err = errors.New("cancelled")
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		b.cancel, b.made, b.err, b.took = nil, made, err, time.Since(b.started)
	})
	return nil
}

// backupPoint is what a backup needs from the MDT that serves. It travels as JSON.
type backupPoint struct {
	// Transno is committed, and covers every operation that was answered before.
	Transno  store.Transno
	Instance uint64
	// Marks let a restore tell which objects were changed since.
	Marks record.Marks
	// RestoredFrom is when the backup of an unsettled restore was made, and zero without one.
	RestoredFrom time.Time
}

// marksTime bounds the wait for the OSTs' commits before a backup.
const marksTime = 10 * time.Second

func (m *mds) backupPoint(ctx context.Context, _ struct{}) (backupPoint, error) {
	limited, cancel := context.WithTimeout(ctx, marksTime)
	defer cancel()
	p := backupPoint{Marks: m.objects.Marks(limited), Transno: m.dev.Last(), Instance: m.mdt.Target().Instance()}
	if r, unsettled := m.objects.Restored(); unsettled {
		p.RestoredFrom = r.Made
	}
	return p, m.dev.WaitCommitted(ctx, p.Transno)
}

// backupSource returns this node's copy of the MDT once it has reached a new backupPoint.
func (n *Node) backupSource(ctx context.Context) (dev *boltdev.Device, p backupPoint, err error) {
	if m := n.mds.Load(); m != nil {
		p, err = m.backupPoint(ctx, struct{}{})
		return m.dev, p, err
	}
	if err = n.AskLeader(ctx, verbBackupPoint, struct{}{}, &p); err == nil {
		dev, err = n.group().AwaitApplied(ctx, p.Transno)
	}
	return dev, p, err
}

// backUp writes a backup from this node's own tables, whichever replica leads.
func (n *Node) backUp(ctx context.Context, o boltdev.BackupOptions) (boltdev.Backup, backupPoint, error) {
	dev, p, err := n.backupSource(ctx)
	if err != nil {
		return boltdev.Backup{}, p, fmt.Errorf("backup to %s: %w", o.Path, err)
	}
	o.Target, o.Instance = n.FirstTarget(), p.Instance
	if len(p.Marks) > 0 {
		o.Extra = []boltdev.BackupRecord{{Table: mdt.TablesAt(0).Suspects, Key: []byte(record.MarksKey), Value: p.Marks.Encode()}}
	}
	made, err := dev.Backup(ctx, o)
	if err == nil {
		n.saveLastBackup(lastBackup{Made: made.Made, File: o.Path})
	}
	if err != nil && dev.Err() != nil && n.group() != nil && n.group().Replicated() {
		err = fmt.Errorf("this replica has lost the lead or is being rebuilt, so try again: %w", err)
	}
	return made, p, err
}

func (b *backup) progress(written int64) {
	b.mu.Lock()
	b.written = written
	b.mu.Unlock()
}

// stop ends the backup that runs, for good.
func (b *backup) stop() {
	b.mu.Lock()
	b.closed = true
	if b.cancel != nil {
		b.cancel()
	}
	b.mu.Unlock()
	b.wait.Wait()
}

// text tells of the last backup, empty when there was none.
func (b *backup) text() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.file == "" {
		return ""
	}
	state, took := "complete", b.took
	switch {
	case b.cancel != nil:
		state, took = "running", time.Since(b.started)
	case b.err != nil:
		state = "failed"
	}
	var t strings.Builder
	fmt.Fprintf(&t, "state: %s\nfile: %s\nstarted: %s\nseconds: %.1f\nbytes: %d", state, b.file, b.started.UTC().Format(time.RFC3339), took.Seconds(), b.written)
	switch state {
	case "complete":
		fmt.Fprintf(&t, "\ntransno: %#x\nkeys: %d", uint64(b.made.Transno), b.made.Keys)
	case "failed":
		fmt.Fprintf(&t, "\nerror: %v", b.err)
	}
	return t.String()
}

// restoredText tells what is kept since a restore, empty when nothing is.
func (m *mds) restoredText() string {
	r, on := m.objects.Restored()
	if !on {
		return ""
	}
	var t strings.Builder
	state := "waiting"
	if r.Settling {
		state = "settling"
	}
	fmt.Fprintf(&t, "state: %s\nbackup_made: %s", state, r.Made.UTC().Format(time.RFC3339))
	for _, k := range r.Kept {
		fmt.Fprintf(&t, "\nkept: %s objects %d to %d", osp.TargetName(m.dev.Label().FSName, k.OST), k.First, k.Last)
	}
	for _, name := range r.Unseen {
		fmt.Fprintf(&t, "\nunseen: %s", name)
	}
	if r.Err != nil {
		fmt.Fprintf(&t, "\nerror: %v", r.Err)
	}
	return t.String()
}
