package mdd

import (
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// This file answers who needs the objects and the records of an inode.

// Holder is somebody who reads the objects of an inode: the file itself, live or in the trash, or a file of a snapshot.
type Holder struct {
	// Snapshot is the name of the snapshot, or empty.
	Snapshot string
	// FID is an alias for a file of a snapshot.
	FID fid.FID
	// Layout has the objects that it reads, and Size is extent.EOF if only the OSTs know it.
	Layout layout.Layout
	Size   uint64
}

// Holders returns those of the file or keeper n. It leaves out files of snapshots whose records are lost, and fails if it cannot tell.
func (r *Retention) Holders(list *history.List, n *record.Inode) (holders []Holder, err error) {
	if list.Damaged {
		return nil, status.Errorf(status.IO, "the list of snapshots is damaged: run strake check --repair on the stopped MDT")
	}
	// Until a restore has found the newest objects of a file, its aliases lack the coded ones.
	present := n.Layout
	withheld := layout.IsUnsettled(n.Layout) && r.t.HealEntry(n.FID) == record.HealRestored
	add := func(snapshot string, n *record.Inode) error {
		h := Holder{Snapshot: snapshot, FID: n.FID, Size: extent.EOF}
		if n.SizeValid {
			h.Size = n.Size
		}
		err := n.DecodeLayout(&h.Layout)
		if err == nil && withheld && snapshot != "" {
			err = h.Layout.Decode(present)
		}
		if err == nil && h.Layout.HasObjects() {
			holders = append(holders, h)
		}
		return err
	}
	if !n.IsKeeper() {
		if err := add("", n); err != nil {
			return nil, err
		}
	}
	for _, s := range slices.Backward(list.Shown()) {
		var past record.Inode
		err := r.holderIn(s, n.DataID())
		if errors.Is(err, store.ErrNotFound) {
			break
		}
		if err == nil {
			err = r.t.Get(r.past.FID.InSlot(s.Slot), &past)
		}
		if IsGone(err) || errors.Is(err, history.ErrLost) {
			continue
		}
		if err == nil {
			err = add(s.Name, &past)
		}
		if err != nil {
			return nil, err
		}
	}
	return holders, nil
}

// HasRecordsOf reports whether a snapshot has the inode f, so that removing it frees no room on the MDT.
func (r *Retention) HasRecordsOf(list *history.List, f fid.FID) bool {
	if len(list.All) == 0 {
		return list.Damaged
	}
	t := r.t
	_, err := t.NS.Snapshots.View(list.All[len(list.All)-1]).Get(t.Env, t.NS.Tables.Inode, t.key(f))
	return !errors.Is(err, store.ErrNotFound)
}

// MustSave reports whether a snapshot has the present record of the inode f, so that changing it takes room on the MDT.
func (r *Retention) MustSave(list *history.List, f fid.FID) bool {
	t := r.t
	return r.HasRecordsOf(list, f) && !t.NS.Snapshots.Images.HasImage(t.Env, t.key(f), list.Highest)
}

// HasObjectsOf is IsNeeded for the published inode f. One that cannot be read counts as needed.
func (r *Retention) HasObjectsOf(list *history.List, f fid.FID) bool {
	if !list.Retains() {
		return false
	}
	t := r.t
	var n record.Inode
	value, err := t.NS.KV.Get(t.Env, t.NS.Tables.Inode, t.key(f))
	if errors.Is(err, store.ErrNotFound) {
		return false
	}
	return err != nil || n.Decode(f, value) != nil || r.IsNeeded(list, &n)
}

// Live reads the inode that has the objects of a file of a snapshot.
func (r *Retention) Live(alias, into *record.Inode) error {
	return holderOf{t: r.t, from: r.t.NS.KV}.read(alias.DataID(), into)
}
