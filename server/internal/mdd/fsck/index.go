package fsck

import (
	"context"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// indexFindingsMax bounds the problems of each kind that name an inode. One repair corrects all.
const indexFindingsMax = 100

// indexCheck compares the index with the inodes by sums of hashes, so it keeps no record of either.
type indexCheck struct {
	seed    maphash.Seed
	entries mdd.IndexEntries
	shape   layout.Layout
	// before is the table shapes before the first scan of the inodes.
	before storedShapes
	// found has the sum of the shapes that each of the two scans has met.
	found [2]uint64
	// strays are inodes that the index has and neither scan has met. malformed says that a record of the index does not decode.
	strays    []fid.FID
	malformed bool
}

// storedShapes sums up the table shapes.
type storedShapes struct {
	complete, malformed bool
	sum                 uint64
}

func (x *indexCheck) ostSum(ost layout.OSTIndex) uint32 {
	return uint32(maphash.Comparable(x.seed, ost)) | 1
}

// readShapes reads the table shapes. A running target that is too old to have it has no index.
func (x *indexCheck) readShapes(ctx context.Context, o *Options) (s storedShapes, err error) {
	err = o.Records.Scan(ctx, o.Tables.Shapes, nil, func(k, v []byte) bool {
		if string(k) == record.IndexStateKey {
			next, err := record.DecodeIndexState(v)
			s.complete = err == nil && next == nil
		} else if blocks, err := record.DecodeSaved(v); err == nil && string(k) == record.SavedKey {
			s.sum += uint64(blocks) * maphash.Bytes(x.seed, k)
		} else if files, err := record.DecodeShape(k, v, &x.shape); err == nil {
			s.sum += uint64(files) * maphash.Bytes(x.seed, k)
		} else {
			s.malformed = true
		}
		return s.complete
	})
	if err != nil && status.Of(err) != status.NotExist {
		return s, fmt.Errorf("mdt: check: shapes: %w", err)
	}
	return s, nil
}

// note counts an inode in the first or second scan, and returns the sum of the hashes of the OSTs that it needs.
func (x *indexCheck) note(scan int, n *record.Inode) (osts uint32) {
	if !x.before.complete {
		return 0
	}
	x.entries.Read(mdd.IndexedLayout(n))
	if len(x.entries.Shape) > 0 {
		key := record.KeyOfShape(x.entries.Shape)
		x.found[scan] += maphash.Bytes(x.seed, key[:])
	}
	x.found[scan] += uint64(x.entries.Saved) * maphash.String(x.seed, record.SavedKey)
	for _, ost := range x.entries.OSTs {
		osts += x.ostSum(ost)
	}
	return osts
}

// noteNew takes an inode that only the second scan has met.
func (x *indexCheck) noteNew(f fid.FID) {
	x.strays = slices.DeleteFunc(x.strays, func(stray fid.FID) bool { return stray == f })
}

// readIndex takes the records of the table ost_index off the sums of their nodes.
func (c *Checker) readIndex(ctx context.Context) error {
	x := &c.index
	if !x.before.complete {
		return nil
	}
	err := c.o.Records.Scan(ctx, c.o.Tables.OSTIndex, nil, func(k, v []byte) bool {
		ost, f, err := record.DecodeUser(k, v)
		if err != nil {
			x.malformed = true
		} else if i := c.find(f); i >= 0 {
			c.nodes.at(i).osts -= x.ostSum(ost)
		} else if len(x.strays) < indexFindingsMax {
			x.strays = append(x.strays, f)
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("mdt: check: index by OST: %w", err)
	}
	return nil
}

// reportIndex reports where a complete index differs from the inodes. What another problem explains is left out.
// The counts are compared only without structural problems, and if they have not moved during the check.
func (c *Checker) reportIndex(ctx context.Context) error {
	x := &c.index
	if !x.before.complete {
		return nil
	}
	after, err := x.readShapes(ctx, &c.o)
	if err != nil || !after.complete {
		return err
	}
	report := func(f fid.FID, detail string) {
		c.add(&Problem{Kind: ProblemIndex, FID: f, Detail: detail, Settled: true})
	}
	for i, reported := 0, 0; i < c.nodes.len() && reported < indexFindingsMax; i++ {
		if n := c.nodes.at(i); n.osts != 0 && n.flags&nodeStable != 0 {
			report(n.fid(), "the index by OST does not have it under the OSTs that it needs")
			reported++
		}
	}
	for _, f := range x.strays {
		// Not any structural problem may hide a stray: on a running MDT, each round meets some that pass.
		explains := func(p *Problem) bool { return p.Kind == ProblemRecord || (p.Structural() && p.FID == f) }
		if !slices.ContainsFunc(c.found, explains) {
			report(f, "the index by OST has an inode that is not there")
		}
	}
	if c.hasStructural() {
		return nil
	}
	still := x.before == after && x.found[0] == x.found[1]
	switch {
	case x.malformed || after.malformed:
		report(fid.FID{}, "the index by OST has a record that does not decode")
	case still && after.sum != x.found[0]:
		report(fid.FID{}, "the stored counts of files by their OSTs are not those of the inodes")
	}
	return nil
}

// fixIndex discards the index. That needs no revalidation, since it loses nothing.
func (r *Repairer) fixIndex() (string, error) {
	_, err := r.t.NS.Index.Discard()
	return "index discarded: the MDT builds it anew", err
}
