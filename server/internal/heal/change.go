package heal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
)

// ErrOldClient refuses mirrors to a file that a client without wire.FeatureMirror may have open. Its kind is Busy.
var ErrOldClient = status.Errorf(status.Busy,
	"mdt: a client that is too old for mirrors may have the file open: close it there, or upgrade that client; "+
		"after an eviction, try again in a minute")

// Change makes an own change of a file's layout: it recalls LAYOUT from all clients, calls edit, and keeps LAYOUT until
// the result is on disk. Concurrent calls share commits. It returns the file as the change has left it. Never call it
// with an OST lock held.
//
// edit is called at most once, with the file's present state, and must not wait. Layout.Gen is the new generation
// already. It changes Layout and Restored, or nothing, which still makes a new generation. Its error leaves the file as
// it was, and is returned; for ErrUnchanged the result is the file and no error. Afterwards Change arranges the copies
// (Component.Arrange), makes a file with copies and writers write-pending, checks the layout, and logs the destruction
// of the objects that it has lost. edit cannot mark a file in sync.
//
// New objects must be those of reserved (osp.Set.Reserve). Change ends these Allocations whatever happens, and gives
// unused objects back.
//
// Other errors: ErrGone, ErrOldClient, the device's, and that of ctx before anything has changed.
func (g *Files) Change(ctx context.Context, f fid.FID, edit func(*File) error, reserved ...*osp.Allocation) (*File, error) {
	return g.change(ctx, f, reserved, func(_ *mdd.Txn, _ *record.Inode, file *File) error {
		return edit(file)
	})
}

// lostGenerations is more than the generations of one layout that a crash can lose. A client that has not come back may
// still state one of them to an OST, so the first own change after a restart skips them, and its layout fence keeps
// that client out.
const lostGenerations = 1024

// editFunc is an edit that may look at the inode n, and add to the transaction.
type editFunc func(t *mdd.Txn, n *record.Inode, file *File) error

// change is Change with an editFunc.
func (g *Files) change(ctx context.Context, f fid.FID, reserved []*osp.Allocation, edit editFunc) (*File, error) {
	published := false
	defer func() {
		for _, a := range reserved {
			if published {
				a.Release()
			} else {
				a.Cancel()
			}
		}
	}()
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	file, err := g.lock(ctx, o, f, recallLayouts, &n)
	if err != nil {
		return nil, err
	}
	was := file.Layout.Clone()
	restored := file.Restored
	file.Layout.Change()
	if p, _ := g.periods.get(f); p.inherited && was.Unsettled {
		file.Layout.Gen += lostGenerations
	}
	if err = edit(&o.Txn, &n, file); err == nil {
		if restored && !file.Restored {
			o.Txn.SetHealEntry(f, record.HealLayout)
		}
		err = putEdited(&o.Txn, &n, file, &was, reserved)
	}
	if err == nil {
		err = g.publish(o, f)
	}
	if err == nil && file.Cut {
		g.o.TaintWriters(f) // They have counted bytes that are gone.
	}
	published = err == nil
	if published {
		g.periods.changed(f)
	} else if !errors.Is(err, ErrUnchanged) {
		return nil, err
	}
	file, err = g.read(&o.Txn, f, &n)
	// LAYOUT is kept until the commit: no client may use a layout that a crash can lose.
	o.Locks.ReleaseRecord()
	return file, cmp.Or(g.AwaitCommit(f), err)
}

// LastChange returns a transno that is not below that of f's newest own change, other than Settle.
func (g *Files) LastChange(f fid.FID) store.Transno { return g.lastOwn.Newest(f) }

// AwaitCommit waits until LastChange is on disk. A caller that gives up must not free LAYOUT earlier, so only the MDT's
// end interrupts it.
func (g *Files) AwaitCommit(f fid.FID) error {
	return g.ops.Device.WaitCommitted(g.ops.Life, g.LastChange(f))
}

// lockScope says what lock does to the layouts that clients have cached.
type lockScope bool

const (
	// keepLayouts waits for no client, nor behind an operation that does.
	keepLayouts lockScope = false
	// recallLayouts takes LAYOUT from all clients first.
	recallLayouts lockScope = true
)

// lock admits o, keeps all others from putting f's record and from opening it, reads it into n, and begins the
// transaction.
func (g *Files) lock(ctx context.Context, o *mdop.Op, f fid.FID, scope lockScope, n *record.Inode) (*File, error) {
	err := o.Admit(ctx, mdop.Reserve)
	if err == nil && scope == recallLayouts {
		err = recallLayout(ctx, o, f, n)
	}
	if err == nil {
		err = o.Locks.AwaitRecord(ctx, f)
	}
	if errors.Is(err, status.Stale) {
		return nil, ErrGone
	}
	if err != nil {
		return nil, err
	}
	o.Begin()
	return g.read(&o.Txn, f, n)
}

// recallLayout takes LAYOUT of f, and of the files of snapshots that have its objects. n is scratch memory.
func recallLayout(ctx context.Context, o *mdop.Op, f fid.FID, n *record.Inode) error {
	if err := o.Locks.Await(ctx, f, ldlm.EX, ldlm.Layout); err != nil {
		return err
	}
	return recallAliases(ctx, o, f, n)
}

// recallAliases takes LAYOUT of the files of snapshots that have the objects of f. Their readers hold nothing of live files
// meanwhile, so it may be called with any locks of those.
func recallAliases(ctx context.Context, o *mdop.Op, f fid.FID, n *record.Inode) error {
	o.Txn.SeesKeepers = true
	var taken []fid.FID
	for done := new(history.List); ; { // A snapshot may be made during a wait.
		list := o.Txn.NS.Snapshots.List()
		if list == done || len(list.All) == 0 || o.Txn.Get(f, n) != nil { // The caller reads n again, and meets the error.
			return nil
		}
		for _, alias := range o.Txn.Retention.Aliases(list, n) {
			if slices.Contains(taken, alias) {
				continue
			}
			if err := o.Locks.Await(ctx, alias, ldlm.EX, ldlm.Layout); err != nil {
				return err
			}
			taken = append(taken, alias)
		}
		done = list
	}
}

// putEdited adds the edited layout of file, whose inode is n, to the transaction.
func putEdited(t *mdd.Txn, n *record.Inode, file *File, was *layout.Layout, reserved []*osp.Allocation) error {
	l := &file.Layout
	if err := completeEdit(file, was); err != nil {
		return err
	}
	added := objectsNotIn(l, was)
	unreserved := len(added)
	for _, a := range reserved {
		unreserved -= a.Use(added, t.Tx, t.Env)
	}
	if unreserved != 0 && !file.reattaching {
		return fmt.Errorf("mdt: the new layout of %v has %d objects that were not reserved", file.FID, unreserved)
	}
	// Otherwise the first write tells the new objects whose they are.
	if file.reattaching || (len(added) > 0 && n.State&record.StateChowned != 0) {
		t.ChownObjects(n, l)
	}
	if file.Cut {
		t.Retention.Strip(n)
		n.SizeValid = false
	}
	if file.Foreign {
		t.Retention.Detach(n)
	}
	spared := func(s layout.Stripe) bool { return slices.Contains(file.Spared, s) }
	destroy(t, slices.DeleteFunc(objectsNotIn(was, l), spared))
	putLayout(t, n, l)
	return nil
}

// completeEdit restores the invariants of an edited layout, or refuses it.
func completeEdit(file *File, was *layout.Layout) error {
	l := &file.Layout
	if file.OldClients && l.Mirrored() {
		return ErrOldClient
	}
	for i := range l.Components {
		if c := &l.Components[i]; len(c.Copies) > 0 {
			c.Arrange()
		}
	}
	l.Unsettled = l.HasCopies() && (l.Unsettled || was.Unsettled || file.Writers)
	return l.Check()
}

func destroy(t *mdd.Txn, objects []layout.Stripe) {
	if len(objects) > 0 {
		t.NS.Objects.Destroy(t.Tx, t.Env, &layout.Layout{Components: []layout.Component{{Stripes: objects}}})
	}
}

// objectsNotIn returns the objects of l that none of the others has.
func objectsNotIn(l *layout.Layout, others ...*layout.Layout) (objects []layout.Stripe) {
	known := map[layout.Stripe]bool{}
	for _, other := range others {
		for c := range other.Objects {
			known[c.Stripe] = true
		}
	}
	for c := range l.Objects {
		if !known[c.Stripe] {
			objects = append(objects, c.Stripe)
		}
	}
	return objects
}

// putLayout adds n with layout l to the transaction. The record keeps its stamp: nobody replays an own change, so a
// client's replay must not depend on one.
func putLayout(t *mdd.Txn, n *record.Inode, l *layout.Layout) {
	t.SetLayout(n, t.EncodeLayout(l))
	t.PutReported(n, false)
}

func (g *Files) publish(o *mdop.Op, files ...fid.FID) error {
	n, err := o.Publish()
	for _, f := range files {
		g.lastOwn.Note(f, n)
	}
	return err
}
