package mdt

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
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/osp"
)

// ErrOldClient refuses mirrors to a file that a client without wire.FeatureMirror may have open. Its kind is Busy.
var ErrOldClient = status.Errorf(status.Busy,
	"mdt: a client that is too old for mirrors may have the file open: close it there, or upgrade that client; after an eviction, try again in a minute")

// Change makes an own change of a file's layout: it recalls LAYOUT from all clients, calls edit, and keeps LAYOUT until the result is on disk.
// Concurrent calls share commits. It returns the file as the change has left it. Never call it with an OST lock held.
//
// edit is called at most once, with the file's present state, and must not wait. Layout.Gen is the new generation already. It changes Layout
// and Restored, or nothing, which still makes a new generation. Its error leaves the file as it was, and is returned; for ErrUnchanged the result is
// the file and no error. Afterwards Change arranges the copies (Component.Arrange), makes a file with copies and writers unsettled, checks the
// layout, and logs the destruction of the objects that it has lost. edit cannot settle a file.
//
// New objects must be those of reserved (osp.Set.Reserve). Change ends these Allocations whatever happens, and gives unused objects back.
//
// Other errors: ErrGone, ErrOldClient, the device's, and that of ctx before anything has changed.
func (g *Healing) Change(ctx context.Context, f fid.FID, edit func(*HealFile) error, reserved ...*osp.Allocation) (*HealFile, error) {
	return g.change(ctx, f, reserved, func(_ *request, file *HealFile) error { return edit(file) })
}

// lostGenerations is more than the generations of one layout that a crash can lose. A client that has not come back may still state one of
// them to an OST, so the first own change after a restart skips them, and its layout fence keeps that client out.
const lostGenerations = 1024

// change is Change for an edit that looks at the inode or adds to the transaction.
func (g *Healing) change(ctx context.Context, f fid.FID, reserved []*osp.Allocation, edit func(*request, *HealFile) error) (*HealFile, error) {
	o, published := g.begin(), false
	defer func() {
		g.end(o)
		for _, a := range reserved {
			if published {
				a.Release()
			} else {
				a.Cancel()
			}
		}
	}()
	file, err := g.lock(ctx, o, f, true)
	if err != nil {
		return nil, err
	}
	was, restored := file.Layout.Clone(), file.Restored
	file.Layout.Change()
	if p, _ := g.periods.get(f); p.inherited && was.Unsettled {
		file.Layout.Gen += lostGenerations
	}
	if err = edit(o, file); err == nil {
		if restored && !file.Restored {
			o.op.Txn.SetHealEntry(f, record.HealLayout)
		}
		err = g.put(o, file, &was, reserved)
	}
	if err == nil {
		err = g.publish(o, f)
	}
	if published = err == nil; !published && !errors.Is(err, ErrUnchanged) {
		return nil, err
	}
	if published {
		g.periods.update(f, func(p period, _ uint64) period {
			p.inherited = false
			return p
		})
	}
	file, err = g.read(o, f)
	o.op.Locks.ReleaseTo(1)
	return file, cmp.Or(g.awaitCommit(f), err)
}

// awaitCommit waits until f's own changes are on disk. A caller that gives up must not free LAYOUT earlier, so only the MDT's end interrupts it.
func (g *Healing) awaitCommit(f fid.FID) error {
	return g.h.dev.WaitCommitted(g.h.life, g.lastOwn.Newest(f))
}

// lock keeps all others from putting f's record and from opening it, reads it, and begins o's transaction. With recall it takes LAYOUT from all
// clients first. Without, it waits for no client, nor behind an operation that does.
func (g *Healing) lock(ctx context.Context, o *request, f fid.FID, recall bool) (*HealFile, error) {
	err := o.op.Admit(ctx, mdop.Reserve)
	if err == nil && recall {
		err = o.op.Locks.Await(ctx, f, ldlm.EX, ldlm.Layout)
	}
	if err == nil {
		err = o.op.Locks.AwaitRecord(ctx, f)
	}
	if errors.Is(err, status.Stale) {
		return nil, ErrGone
	}
	if err != nil {
		return nil, err
	}
	o.op.Begin()
	return g.read(o, f)
}

// put adds the edited layout of file, which is o.child, to the transaction.
func (g *Healing) put(o *request, file *HealFile, was *layout.Layout, reserved []*osp.Allocation) error {
	l := &file.Layout
	if err := completeEdit(file, was); err != nil {
		return err
	}
	added := objectsNotIn(l, was)
	unreserved := len(added)
	for _, a := range reserved {
		unreserved -= a.Use(added, o.op.Txn.Tx, o.op.Env)
	}
	if unreserved != 0 && !file.reattaching {
		return fmt.Errorf("mdt: the new layout of %v has %d objects that were not reserved", file.FID, unreserved)
	}
	if file.reattaching || len(added) > 0 && o.child.State&record.StateChowned != 0 { // Else the first write tells the new objects whose they are.
		o.op.Txn.ChownObjects(&o.child, l)
	}
	g.destroy(o, slices.DeleteFunc(objectsNotIn(was, l), func(s layout.Stripe) bool { return slices.Contains(file.Spared, s) }))
	g.putLayout(o, l)
	return nil
}

// completeEdit restores the invariants of an edited layout, or refuses it.
func completeEdit(file *HealFile, was *layout.Layout) error {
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

func (g *Healing) destroy(o *request, objects []layout.Stripe) {
	if len(objects) > 0 {
		g.h.o.Objects.Destroy(o.op.Txn.Tx, o.op.Env, &layout.Layout{Components: []layout.Component{{Stripes: objects}}})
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

// putLayout adds o.child with layout l to the transaction. The record keeps its stamp: nobody replays an own change, so a client's replay must
// not depend on one.
func (g *Healing) putLayout(o *request, l *layout.Layout) {
	o.op.Txn.SetLayout(&o.child, o.op.Txn.EncodeLayout(l))
	o.op.Txn.PutReported(&o.child, false)
}

func (g *Healing) publish(o *request, files ...fid.FID) error {
	n, err := o.op.Publish()
	for _, f := range files {
		g.lastOwn.Note(f, n)
	}
	return err
}

// Settle clears Unsettled in a new generation, and reports whether the file is settled now. seen must have been read without Writers before the
// OSTs were made to commit. Nothing happens if a writer has come or a doubt has arisen since, or if Compare is set and Compared has not lifted
// it. Settle waits neither for clients nor for the commit: a crash leaves the file unsettled. Errors are ErrGone, the device's and that of ctx.
func (g *Healing) Settle(ctx context.Context, seen *HealFile) (bool, error) {
	o := g.begin()
	defer g.end(o)
	file, err := g.lock(ctx, o, seen.FID, false)
	if err != nil || !file.Layout.Unsettled {
		return err == nil, err
	}
	// An eviction takes no lock. It raises its doubt before the writer goes, so the period is read after the writers.
	if p, _ := g.periods.get(seen.FID); seen.Writers || file.Writers || p.doubted || p.token != seen.Token {
		return false, nil
	}
	file.Layout.Unsettled = false
	file.Layout.Change()
	g.putLayout(o, &file.Layout)
	_, err = o.op.Publish()
	return err == nil, err
}

// Compared says that the copies were made equal by a comparison that began after seen was read. It clears Compare and moves Since, unless a new
// doubt has arisen, and reports whether it has. The file may have writers. It waits and fails as Settle does, which can follow with the same seen.
func (g *Healing) Compared(ctx context.Context, seen *HealFile) (bool, error) {
	o, f := g.begin(), seen.FID
	defer g.end(o)
	file, err := g.lock(ctx, o, f, false)
	if err != nil || file.Token != (HealToken{}) && !g.periods.compared(seen) {
		return false, err
	}
	var entry byte
	if record.NeedsHealing(&file.Layout) {
		entry = record.HealLayout
	}
	if entry != o.op.Txn.HealEntry(f) {
		o.op.Txn.SetHealEntry(f, entry)
	}
	_, err = o.op.Publish()
	if !file.Layout.Unsettled {
		g.periods.end(f, HealToken{})
	}
	return err == nil, err
}

// Doubt sets Compare of a file with copies and queues it, as after a scrub has found one of them damaged. It waits and fails as Settle does.
func (g *Healing) Doubt(ctx context.Context, f fid.FID) error {
	o := g.begin()
	defer g.end(o)
	file, err := g.lock(ctx, o, f, false)
	if err != nil {
		return err
	}
	return g.doubtLocked(o, file)
}

func (g *Healing) doubtLocked(o *request, file *HealFile) error {
	if !file.Layout.HasCopies() {
		return nil
	}
	if !file.Layout.Unsettled && !file.Compare { // An unsettled file is queued, and doubted after a restart anyway.
		o.op.Txn.SetHealEntry(file.FID, record.HealCompare)
		if err := g.publish(o, file.FID); err != nil {
			return err
		}
	}
	g.periods.doubt(file.FID)
	g.wake(file.FID, true)
	return nil
}
