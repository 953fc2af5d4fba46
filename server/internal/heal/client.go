package heal

import (
	"bytes"
	"context"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
)

// This file has what the MDT calls while it serves its clients' opens and their reports of failed copies.

// AwaitsElection reports whether n has the layout of a backup, whose primary may have become stale since. A reader
// would get old bytes from that copy, and a writer would make it the newest. Hooks.Elect must come before an open.
func (g *Files) AwaitsElection(t *mdd.Txn, n *record.Inode) bool {
	if !layout.IsUnsettled(n.Layout) {
		return false
	}
	p, known := g.periods.get(n.FID)
	return (!known || p.adopted) && t.HealEntry(n.FID) == record.HealRestored
}

// Unelected returns the file whose election an open of n has to wait for. A file of a snapshot waits if it has a code, since it reads
// the live objects of a coded component.
func (g *Files) Unelected(t *mdd.Txn, n *record.Inode) (f fid.FID, awaits bool) {
	if !n.FID.IsAlias() {
		return n.FID, g.AwaitsElection(t, n)
	}
	var live record.Inode
	if !layout.IsCoded(n.Layout) || t.Retention.Live(n, &live) != nil {
		return f, false
	}
	return live.FID, g.AwaitsElection(t, &live)
}

// MarkWritePending is an edit for Files.Change, which comes before anybody may write a file with copies.
func MarkWritePending(file *File) error {
	if file.Layout.Unsettled || !file.Layout.HasCopies() {
		return ErrUnchanged
	}
	file.Layout.Unsettled = true
	return nil
}

// HasOneMirror reports whether a layout is mirrored only because its one copy is being moved.
func HasOneMirror(l *layout.Layout) bool {
	several := func(c layout.Component) bool { return len(c.Mirrors) > 1 }
	return l.Mirrored() && !slices.ContainsFunc(l.Components, several)
}

// CancelMove is an edit for Files.Change. It leaves a file of one copy with its primaries alone.
func CancelMove(file *File) error {
	if !HasOneMirror(&file.Layout) {
		return ErrUnchanged
	}
	for i := range file.Layout.Components {
		c := &file.Layout.Components[i]
		c.Copies = slices.DeleteFunc(c.Copies, func(o layout.Copy) bool { return o.Stripe != c.Stripes[o.Index] })
	}
	file.Layout.Simplify()
	return nil
}

// Failure is a client's report that a copy has missed a write.
type Failure struct {
	File fid.FID
	// Object is the copy, in the layout of generation Gen. Without an id the client does not know which copy it was.
	Object layout.Stripe
	Gen    uint32
	// Writer says that the client has written the file in this period, and Trusted that it could open any file for
	// writing. Anybody else may only fail a copy of a write-pending file, while OSTDown returns true: its fsync has to
	// get past that OST.
	Writer, Trusted bool
	OSTDown         func() bool
}

// FailCopy records a Failure in the client's operation o. It returns the file's encoded layout when that is on disk.
// It waits for no client: the one that reports has extent locks pinned, and may owe LAYOUT.
func (g *Files) FailCopy(ctx context.Context, o *mdop.Op, r Failure) ([]byte, error) {
	var n record.Inode
	file, err := g.lock(ctx, o, r.File, keepLayouts, &n)
	if err != nil {
		return nil, err
	}
	accepted := r.Writer || r.Trusted || (file.Layout.Unsettled && r.OSTDown())
	named := r.Object.Object.ID != 0
	if !named && r.Writer {
		err = g.needVerification(o, file)
	} else if named && accepted && file.Layout.Fail(r.Object, r.Gen) {
		putLayout(&o.Txn, &n, &file.Layout)
		err = g.publish(o, r.File)
		g.Wake(r.File, true)
	}
	if err != nil {
		return nil, err
	}
	last := g.ops.Device.Last() // Another client's mark, or the create itself, may not be on disk either.
	o.Locks.Release()
	o.Env.WillWait()
	return bytes.Clone(n.Layout), g.ops.Device.WaitCommitted(ctx, last)
}

// RecallFailed makes the failed copies of f stale, which recalls its layout. It looks first in the client's operation
// o.
func (g *Files) RecallFailed(ctx context.Context, o *mdop.Op, f fid.FID) error {
	file, err := g.lock(ctx, o, f, keepLayouts, new(record.Inode))
	o.Locks.Release()
	if err != nil {
		return err
	}
	if markFailedStale(file) != nil {
		return g.AwaitCommit(f) // Somebody else may just have done it.
	}
	_, err = g.Change(ctx, f, markFailedStale)
	g.Wake(f, true)
	return err
}

func markFailedStale(file *File) error {
	err := ErrUnchanged
	for _, c := range file.Layout.Components {
		for k := range c.Copies {
			if c.Copies[k].State == layout.Failed {
				c.Copies[k].State = layout.Stale
				err = nil
			}
		}
	}
	return err
}
