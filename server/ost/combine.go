package ost

import (
	"bytes"
	"context"
	"errors"
	"math"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/erasure"
	"github.com/strakefs/strake/server/internal/ofd"
	"golang.org/x/sync/errgroup"
)

// This file serves COMBINE, by which an OST computes parity or a lost shard from the shards on other OSTs.

// errShortSource is the error for a shard that ends early. Zeros in place of its bytes would make a wrong result.
var errShortSource = status.Errorf(status.IO, "a source is shorter than its layout says")

// combine is serve for COMBINE.
func (f fetch) combine(e *env.Env, id fid.ObjectID, r *wirepb.HealReply) error {
	o, c, m := f.ost, f.call, f.request
	w := wanted{id: id, ext: extent.Extent{Start: m.Start, End: m.End}, write: !m.Compare, lock: m.Hold}
	if err := f.checkTerms(w.ext); err != nil {
		return err
	}
	// Besides the sources there is the result, and the object's own bytes to compare it with.
	places := int64((len(m.Terms)+2)*wire.CombineBytes+wire.BulkMax-1) / wire.BulkMax
	if err := f.begin(e, w, places); err != nil {
		return err
	}
	defer o.sources.fetches.Release(places)

	sum := c.BulkBuffer(int(w.ext.Len()))
	if !f.addTerms(sum, r) {
		return nil
	}
	if m.Compare {
		return f.compare(e, w, sum, r)
	}
	runs := []extent.Extent{w.ext}
	if m.Sparse {
		sum, runs = erasure.PackData(sum, w.ext.Start)
	}
	if len(sum) == 0 {
		return nil
	}
	c.Bulk = sum
	r.Fetched = uint32(len(sum))
	return f.write(e, w, runs...)
}

func (f fetch) checkTerms(ext extent.Extent) error {
	valid := !ext.Empty() && ext.Len() <= wire.CombineBytes && ext.Start%ofd.BlockBytes == 0 && len(f.request.Terms) <= layout.MaxCodeData
	for _, t := range f.request.Terms {
		valid = valid && t.Source != nil && t.Factor <= math.MaxUint8 && uint64(t.Length) <= ext.Len()
	}
	if !valid {
		return status.Errorf(status.Invalid, "%s: COMBINE of bytes %v, or with a term that does not fit", f.ost.o.Name, ext)
	}
	return checkRange(ext.Start, ext.Len())
}

// addTerms reads the sources in parallel, and fills sum. If it cannot, it tells r why and reports false.
func (f fetch) addTerms(sum []byte, r *wirepb.HealReply) bool {
	ctx, cancel := context.WithTimeout(f.call.Context(), fetchTime)
	defer cancel()
	terms := f.request.Terms
	recipe, sources := make(erasure.Recipe, len(terms)), make([][]byte, len(terms))
	var reads errgroup.Group
	for i, t := range terms {
		buffer := f.ost.sources.buffer()
		defer f.ost.sources.buffers.Put(buffer)
		recipe[i] = byte(t.Factor)
		sources[i] = buffer[:t.Length]
		reads.Go(func() error {
			n, err := f.read(ctx, t.Source, sources[i])
			if err == nil && n < len(sources[i]) {
				return errShortSource
			}
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		tellFailure(ctx, r, err)
		return false
	}
	recipe.Apply(sum, sources)
	return true
}

// compare sets r.Differs unless the object has the bytes of sum. A damaged block is told like a source's.
func (f fetch) compare(e *env.Env, w wanted, sum []byte, r *wirepb.HealReply) error {
	o := f.ost
	if err := o.useHold(&scratchOf(e).access, peerOf(f.mdt), w); err != nil {
		return err
	}
	defer o.unlock(e)
	ob, err := o.ofd.Objects.Acquire(e, w.id)
	if ob == nil {
		return err // The reply says that it is missing.
	}
	defer o.ofd.Objects.Release(ob)
	if o.ofd.Objects.Attr(ob).Size < w.ext.End {
		r.Differs = true
		return nil
	}
	buffer := f.ost.sources.buffer()
	defer f.ost.sources.buffers.Put(buffer)
	own, err := o.ofd.Reader.Read(e, ob, w.ext, buffer[:ofd.WholeBlocks(w.ext).Len()], f.mdt.Index)
	if errors.Is(err, status.IO) {
		r.FetchError = []byte(err.Error())
		return nil
	}
	r.Differs = err == nil && !bytes.Equal(own.Bytes, sum)
	return err
}

// buffer returns memory for one source of a COMBINE, which goes back to s.buffers.
func (s *sources) buffer() *[wire.CombineBytes]byte {
	if b, ok := s.buffers.Get().(*[wire.CombineBytes]byte); ok {
		return b
	}
	return new([wire.CombineBytes]byte)
}
