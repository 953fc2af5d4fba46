package mdt

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// Holders says who needs the objects of an inode.
type Holders struct {
	// Path is the file's in the trash, or else in the newest snapshot that has it. It is empty without either.
	Path string
	// Snapshots names those that have the file.
	Snapshots []string
	// OSTs are those of its objects.
	OSTs []layout.OSTIndex
	// Readable says that the file, or one of the snapshots, has all its bytes without the lost OSTs.
	Readable bool
}

// HoldersOf returns the holders of a file or keeper. An inode that is gone has none.
func (h *Handler) HoldersOf(f fid.FID, isLost func(layout.OSTIndex) bool) (found Holders, err error) {
	t := h.ns.NewTxn()
	t.SeesKeepers = true
	var n record.Inode
	var l layout.Layout
	if err := t.Get(f, &n); err != nil {
		if mdd.IsGone(err) {
			err = nil
		}
		return found, err
	}
	found.Path, _ = h.Trash().PathOf(f)
	if !n.IsFile() {
		return found, nil
	}
	if err := n.DecodeLayout(&l); err != nil {
		return found, err
	}
	for o := range l.Objects {
		found.OSTs = append(found.OSTs, o.OST)
	}
	holders, err := t.Retention.Holders(h.ns.Snapshots.List(), &n)
	found.Readable = !l.HasObjects()
	for _, holder := range holders {
		if holder.Snapshot != "" {
			found.Snapshots = append(found.Snapshots, holder.Snapshot)
		}
		if holder.Snapshot != "" && found.Path == "" {
			found.Path = h.pathOfAlias(holder.FID)
		}
		if holder.Layout.ReadableFrom(holder.Size, func(o layout.Copy) bool { return !isLost(o.OST) }) {
			found.Readable = true
		}
	}
	return found, err
}

// pathOfAlias returns a path of a snapshot's file from the root, or "" if there is none.
func (h *Handler) pathOfAlias(f fid.FID) string {
	t := h.ns.NewTxn()
	s := h.ns.Snapshots.List().InSlot(f.Slot())
	var n record.Inode
	if s == nil || t.GetNames(f, &n) != nil {
		return ""
	}
	paths, _ := t.Paths(&attr.Cred{}, n.Links, rootFID.InSlot(f.Slot()), 0) // One path is enough.
	if len(paths) == 0 {
		return ""
	}
	return string(pathsIn(s, paths)[0])
}
