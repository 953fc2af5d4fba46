package osc

import (
	"context"
	"math/bits"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file reads several records of an object ahead in one request. They form a scattered run, which is dropped whenever an ordinary
// run of its whole span would be. Scattered runs may overlap, because tasks read the records between each other's.

// Records is a scattered run that a reader has started.
type Records struct {
	table *aheads
	run   *run
}

// Drop frees the records, once their reader has passed them.
func (r Records) Drop() {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	r.table.removeLocked(r.run)
}

// StartRecords begins to read parts of the object into memory, if one lock on all of them is held already. It does not wait, and keeps parts.
// limit is AheadAsk.Limit. The Records are valid with AheadStarted.
// Precondition: parts are 1 to wire.RunsMax, ascend, do not overlap, and have wire.ScatteredReadMax bytes at most.
func (o *Object) StartRecords(parts []extent.Extent, limit int64) (Records, Ahead) {
	c := o.osc
	if !c.scattersReads.Load() {
		return Records{}, AheadUnsupported
	}
	if c.readsNear() && c.repliesFast() {
		return Records{}, AheadNear
	}
	r := &run{e: extent.Extent{Start: parts[0].Start, End: parts[len(parts)-1].End}, parts: parts}
	var pin Pin
	if c.locks == nil || !o.TryLock(ldlm.PR, r.e, &pin) {
		return Records{}, AheadNoLock
	}
	result := o.startAhead(r, &pin, limit)
	return Records{&c.aheads, r}, result
}

// partBytes counts the bytes of a scattered run.
func (r *run) partBytes() (total uint64) {
	for _, part := range r.parts {
		total += part.Len()
	}
	return total
}

// memory is the size of a run's buffer. That of a scattered run is a power of two, so that it can be used again.
func (r *run) memory() uint64 {
	if r.parts == nil {
		return r.e.Len()
	}
	return 1 << bits.Len64(r.partBytes()-1)
}

// placeOf returns where the buffer of a scattered run has the object's bytes from off to the end of their part. That is empty if it lacks them.
func (r *run) placeOf(off uint64) (place extent.Extent) {
	if off >= r.e.End {
		return place
	}
	for _, part := range r.parts {
		if off < part.Start {
			break
		}
		place.End += part.Len()
		if off < part.End {
			place.Start = place.End - (part.End - off)
			return place
		}
	}
	return extent.Extent{}
}

// fetchParts fills a scattered run, with zeros behind the object's end.
func (o *Object) fetchParts(ctx context.Context, r *run, lock ldlm.Handle) error {
	into := r.data[:r.partBytes()]
	read := &brw{body: wirepb.ReadRequest{Offset: wire.Scattered, Length: uint32(len(into))}}
	read.body.Object = o.name(&read.id)
	for _, part := range r.parts {
		read.body.Runs = wire.AppendRun(read.body.Runs, part)
	}
	var isHeld bool
	if read.body.Lock, isHeld = o.osc.remote(lock); !isHeld {
		return errLost
	}
	read.req = rpc.Request{Op: wire.OpRead, Body: &read.body, Reply: &read.reply, Into: into}
	if err := o.sendRead(ctx, read); err != nil {
		return err
	}
	clear(into[read.req.N:])
	o.osc.figs.readBytes.Add(int64(len(into)))
	return nil
}

// takeRecord is takeAhead for one part of a scattered run. Bytes that are not awaited go to another run, and are a hit when that is read.
func (o *Object) takeRecord(ctx context.Context, b []byte, off uint64, awaited bool) (count int) {
	s := &o.osc.aheads
	r, place := s.useScattered(o.id, off)
	if r == nil {
		return 0
	}
	if handover.Await(ctx, r.ready) == nil && s.isValid(r) {
		count = copy(b, r.data[place.Start:place.End])
	}
	if awaited {
		s.hits.Add(uint64(count))
	}
	s.endUse(r, 0) // Its reader drops it.
	return count
}

// useScattered returns the scattered run that has the most bytes in a row from off on, or nil. endUse must follow.
func (s *aheads) useScattered(id fid.ObjectID, off uint64) (best *run, place extent.Extent) {
	if s.n.Load() == 0 {
		return nil, place
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.scattered[id] {
		if found := r.placeOf(off); found.Len() > place.Len() {
			best = r
			place = found
		}
	}
	if best != nil {
		best.users++
	}
	return best, place
}

// dropScatteredLocked forgets the scattered runs of an object for which drops reports true.
func (s *aheads) dropScatteredLocked(id fid.ObjectID, drops func(*run) bool) {
	s.scattered.store(id, slices.DeleteFunc(s.scattered[id], func(r *run) bool {
		if drops(r) {
			s.unlistLocked(r)
		}
		return r.gone
	}))
}
