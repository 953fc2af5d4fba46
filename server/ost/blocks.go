package ost

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

const (
	sectorBytes = 512
	// unitBytes is what an object's size is rounded up to: the host file systems' usual block.
	unitBytes = 4096
	// hostUnknown stands in a record for the host's blocks of a file that was being changed when they were read.
	hostUnknown = ^uint64(0)
	// tableShare bounds a host's tables of extents: a block for so many of data. One of ext4 holds 340 extents.
	tableShare = 256
)

// blocksOf is how many blocks of 512 bytes an object counts of those that the host's file system has given its file: no more than
// its size needs, so that a dense file's blocks do not depend on what the host adds for itself (tables of extents, space taken
// ahead). ahead says that a client has asked for space behind the end, which counts.
func blocksOf(host, size int64, ahead bool) uint64 {
	if ahead {
		return uint64(host)
	}
	return min(uint64(host), (uint64(size)+unitBytes-1)/unitBytes*(unitBytes/sectorBytes))
}

// denseBlocks is what an object without holes counts.
func denseBlocks(size uint64) uint64 { return blockEnd(size) / sectorBytes }

// blocksFor is blocksOf for an object of size bytes whose file has so many. One that has lost bytes keeps its blocks, or counts as dense if
// they are not known: tar --sparse archives zeros for what it cannot read of a file that has fewer blocks than bytes.
func (ob *object) blocksFor(host, has int64, size uint64) uint64 {
	n := blocksOf(host, int64(size), ob.rec.ahead)
	switch {
	case ob.rec.lost.Empty() && uint64(has) >= size:
		return n
	case ob.recorded:
		return max(n, min(ob.blocks, denseBlocks(size)))
	}
	return denseBlocks(size)
}

// describes reports whether a file of this size and with these blocks of the host is as it was when r was made. The host's figure alone does
// not tell: it may grow by tables of extents at any time after. Then the file's data still fits into the figure of before.
func (r *record) describes(h store.Object, size, host uint64) (bool, error) {
	if size != r.size || host < r.host || host-r.host > unitBytes/sectorBytes+r.host/tableShare {
		return false, nil
	}
	if host == r.host {
		return true, nil
	}
	data, err := dataBytes(h, int64(size))
	return uint64(data) <= r.host*sectorBytes, err
}

// dataBytes is how many bytes of a file lie in no hole.
func dataBytes(h store.Object, size int64) (n int64, err error) {
	for end := int64(0); end < size; {
		start, err := h.SeekData(end)
		if errors.Is(err, store.ErrNotFound) {
			break
		}
		if err == nil {
			end, err = h.SeekHole(start)
		}
		if err != nil {
			return 0, err
		}
		n += end - start
	}
	return n, nil
}

// Accounts is told what ids use of the target as it changes, ahead of the tables, which follow with the commits. Bytes are
// blocks of 512. It is called with an object's mutex held, by many goroutines: it must not wait, nor call the OST.
type Accounts interface {
	// Load says what an id uses when the OST starts, before anything else.
	Load(id quota.ID, bytes, objects int64)
	// Charge adds to what the three ids of w use; less than 0 gives back.
	Charge(w quota.Owner, bytes, objects int64)
	// Move takes what one object uses from one owner to another.
	Move(from, to quota.Owner, bytes int64)
}

// loadAccounts gives the tables' usage to who follows it.
// Precondition: the records are right, and nothing is served yet.
func (o *OST) loadAccounts() error {
	rows, damaged := map[[5]byte]usage{}, false
	err := store.ScanReadable(o.o.Device, env.New(), store.Range{Table: tableUsage}, func(k, v []byte) bool {
		_, _, blocks, objects, err := DecodeUsage(k, v)
		if damaged = err != nil; !damaged {
			rows[[5]byte(k)] = usage{blocks, objects}
		}
		return !damaged
	}, func(*store.Damage) bool { damaged = true; return false })
	if err == nil && damaged {
		o.o.Log.Warn("usage records are damaged: they are counted anew from the objects' records", "target", o.o.Name)
		rows, err = o.recountUsage()
	}
	for k, u := range rows {
		o.o.Accounts.Load(quota.ID{Kind: kinds[k[0]], Num: binary.BigEndian.Uint32(k[1:])}, u.blocks*sectorBytes, u.objects)
	}
	return err
}

// kinds are those of the keys of the usage table.
var kinds = [...]quota.Kind{'u': quota.User, 'g': quota.Group, 'p': quota.Project}

func (r *charge) ids() quota.Owner { return quota.Owner{UID: r.uid, GID: r.gid, Project: r.project} }

// bytesLocked is the space that the object is charged for.
func (ob *object) bytesLocked() int64 { return int64(ob.blocks) * sectorBytes }

// blocksAtLocked orders what is told of an object's blocks. It does not follow changes of other objects, because the MDT compares sums over
// a file's objects, where a late look at one object must not outweigh a missed change of another.
func (o *OST) blocksAtLocked(ob *object) uint64 {
	if ob.seq != 0 {
		return ob.seq
	}
	return max(ob.rec.upTo, o.start)
}

// countLocked takes in the host's size and blocks of the object's file, as they are right after a change, and charges the difference.
// Precondition: ob.mu has been held since before the host was asked.
func (o *OST) countLocked(ob *object, size, host int64) {
	was := ob.bytesLocked()
	ob.blocks = ob.blocksFor(host, size, uint64(size))
	if n := ob.bytesLocked() - was; n != 0 && ob.rec.owned {
		o.o.Accounts.Charge(ob.rec.ids(), n, 0)
	}
}

// ownLocked notes whose object this is, as the first who gives it space tells; later only the MDT changes it.
func (o *OST) ownLocked(ob *object, m *wirepb.Object, w quota.Owner) {
	r := &ob.rec
	if r.owner.IsZero() {
		r.owner = fid.FID{Seq: fid.Seq(m.OwnerSeq), OID: m.OwnerOid}
		r.stripe = m.Stripe
	}
	if !r.owned {
		o.giveLocked(ob, w)
	}
}

// giveLocked gives the object to w, and moves what it is charged for.
func (o *OST) giveLocked(ob *object, w quota.Owner) {
	r := &ob.rec
	from := r.ids()
	switch {
	case !r.owned && o.limits.unowned.Load():
		r.uid, r.gid, r.project = w.UID, w.GID, w.Project
		return
	case !r.owned:
		o.o.Accounts.Charge(w, ob.bytesLocked(), 1)
	case from != w:
		o.o.Accounts.Move(from, w, ob.bytesLocked())
	}
	r.owned, r.uid, r.gid, r.project = true, w.UID, w.GID, w.Project
}

// noteLocked puts into the record what it will say of the object's space. The host's figure goes with it, by which the rescan after
// a crash sees whether the file has changed since; it means nothing while a change runs that is not counted yet.
// Precondition: ob is loaded and its changes are flushed, but for those that make another record.
func (ob *object) noteLocked() error {
	_, host, err := ob.h.Stat()
	if diskFault(err) {
		ob.rec.blocks, ob.rec.host = ob.blocks, hostUnknown
		return nil
	}
	if err != nil {
		return fmt.Errorf("ost: stat of object %v: %w", ob.id, err)
	}
	ob.rec.blocks, ob.rec.host = ob.blocks, uint64(host)
	if ob.changing.Load() != 0 {
		ob.rec.host = hostUnknown
	}
	return nil
}
