package ost

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/internal/undo"
	"github.com/strakefs/strake/store"
)

// versions is the OST's objects as readers see them: live, or through an alias as a snapshot has them.
type versions struct {
	name string
	ofd  *ofd.OFD
	undo *undo.Store
}

// readable is an object that is open for reading. Exactly one of live and past is set.
type readable struct {
	ofd  *ofd.OFD
	live *ofd.Object
	past *undo.Version
}

// open opens an object or an alias. Unless it fails, close must follow.
func (s versions) open(e *env.Env, id fid.ObjectID) (r readable, err error) {
	r.ofd = s.ofd
	if id.Epoch() != 0 {
		r.past, err = s.undo.Open(e, id)
	} else {
		r.live, err = s.ofd.Objects.Acquire(e, id)
	}
	isAbsent := err == nil && r.live == nil && r.past == nil
	if errors.Is(err, status.NotExist) || isAbsent {
		err = status.Errorf(status.NotExist, "%s: object %v is not there", s.name, id)
	}
	return r, err
}

func (r readable) close() {
	if r.past != nil {
		r.past.Close()
	}
	r.ofd.Objects.Release(r.live)
}

func (r readable) size() uint64 {
	if r.past != nil {
		return r.past.Attr().Size
	}
	return r.live.Size()
}

func (r readable) attr() ofd.Attr {
	if r.past != nil {
		return r.past.Attr()
	}
	return r.ofd.Objects.Attr(r.live)
}

func (r readable) read(e *env.Env, ext extent.Extent, buf []byte, client uint32) (ofd.Data, error) {
	if r.past != nil {
		return r.past.Read(ext, buf, client)
	}
	return r.ofd.Reader.Read(e, r.live, ext, buf, client)
}

func (r readable) seek(e *env.Env, off uint64, hole bool) (uint64, error) {
	if r.past != nil {
		return r.past.Seek(off, hole)
	}
	return r.ofd.Reader.Seek(e, r.live, off, hole)
}

// stat is ofd.Objects.Stat of an object or an alias.
func (s versions) stat(e *env.Env, id fid.ObjectID) (ofd.Attr, error) {
	if id.Epoch() == 0 {
		return s.ofd.Objects.Stat(e, id)
	}
	v, err := s.undo.Open(e, id)
	if err != nil {
		return ofd.Attr{}, err
	}
	defer v.Close()
	return v.Attr(), nil
}

// serveSnapshot serves an MDT's SNAPSHOT.
func (s versions) serveSnapshot(e *env.Env, c *rpc.Call, recovering bool) (err error) {
	var m wirepb.SnapshotRequest
	if err := c.Decode(&m); err != nil {
		return err
	}
	order, err := announcementOf(&m)
	if err != nil {
		return err
	}
	e.WillWait()
	s.noteOwners(e, &m)
	switch epoch := fid.Epoch(m.Epoch); {
	case m.Verb == wirepb.SnapshotRequest_FOLLOW:
		err = s.undo.Follow(c.Context(), order)
	case epoch == 0 || epoch > fid.MaxEpoch:
		err = status.Errorf(status.Invalid, "%s: a snapshot with the epoch %d", s.name, epoch)
	case recovering: // The replays that are still to come belong into the snapshot.
		err = status.Errorf(status.Again, "it is in recovery")
	case m.Verb == wirepb.SnapshotRequest_HOLD:
		err = s.undo.Hold(c.Context(), order, epoch)
	case m.Verb == wirepb.SnapshotRequest_RELEASE:
		err = s.undo.Release(c.Context(), epoch)
	default:
		err = status.Errorf(status.NotSupport, "%s: %v with verb %d", s.name, c.Header.Op, m.Verb)
	}
	if err != nil {
		return err
	}
	usage, highest, err := s.undo.Usage()
	r := &wirepb.SnapshotReply{Highest: uint32(highest)}
	for epoch, bytes := range usage {
		r.Epochs = append(r.Epochs, uint32(epoch))
		r.Bytes = append(r.Bytes, bytes)
	}
	for _, epoch := range s.undo.Destroyed(order) {
		r.Destroyed = append(r.Destroyed, uint32(epoch))
	}
	c.Reply = r
	return err
}

// noteOwners tells the unsure objects their files, under which they are then reported for repair.
func (s versions) noteOwners(e *env.Env, m *wirepb.SnapshotRequest) {
	for _, c := range m.Cuts {
		for _, o := range c.Owners {
			_ = s.ofd.Objects.NoteFile(e, fid.ObjectID{Group: o.Group, ID: o.Id}, ownerOf(o, 0, 0, 0)) // Package ofd reports damage.
		}
	}
}

func announcementOf(m *wirepb.SnapshotRequest) (undo.Announcement, error) {
	parts := [...]undo.Part{undo.Confirmed, undo.Missed, undo.Earlier}
	o := undo.Announcement{Serial: m.Serial, KeepOthers: m.KeepOthers, Restored: fid.Epoch(m.Restored)}
	for _, c := range m.Cuts {
		epoch := fid.Epoch(c.Epoch)
		if epoch == 0 || epoch > fid.MaxEpoch || uint32(c.Part) >= uint32(len(parts)) || len(o.Cuts) > int(fid.SlotList) {
			return o, status.Errorf(status.Invalid, "a list of snapshots with the epoch %d, part %d", c.Epoch, c.Part)
		}
		o.Cuts = append(o.Cuts, undo.Cut{Epoch: epoch, Part: parts[c.Part], Transno: c.Transno, Unsure: slices.Sorted(slices.Values(c.Unsure))})
	}
	slices.SortFunc(o.Cuts, func(a, b undo.Cut) int { return int(a.Epoch) - int(b.Epoch) })
	return o, nil
}

// NoteDamage adds to tx what the snapshots of a stopped OST must remember when a repair forgets damage.
func NoteDamage(dev store.KV, tx *store.Tx, damage []store.Damage) error {
	return undo.NoteDamage(dev, tableImages, tx, damage)
}

// checkHistory reads the images of a stopped OST, and returns the objects whose history is damaged. It changes nothing.
func checkHistory(ctx context.Context, dev store.Device, objects *ofd.OFD, ledger *scrub.Ledger) (found []Damage, err error) {
	seen := map[fid.ObjectID]bool{}
	history := undo.New(ctx, undo.Options{
		Name: "OST", Device: dev, Tables: tableImages, Log: slog.New(slog.DiscardHandler),
		Publish: func(store.KV, *store.Tx) (store.Transno, error) { return 0, nil },
		Report: func(d ofd.Damage) {
			if !seen[d.Object] {
				seen[d.Object] = true
				_, listed := ledger.Lookup(ledgerEntry(d).Key)
				found = append(found, Damage{Kind: ProblemDamagedHistory, ID: d.Object, Owner: d.File, Offset: d.Offset, Detail: d.Detail, Listed: listed})
			}
		},
	})
	err = history.Load(objects)
	defer objects.Cache.Close()
	for cursor := []byte{}; cursor != nil && err == nil && history.HasSnapshots(); {
		cursor, _, err = history.Verify(ctx, cursor)
	}
	return found, err
}
