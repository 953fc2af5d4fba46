package ost

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/ofd"
)

// parseRead checks the bytes that a READ names, and leaves them in sc.runs.
func (sc *scratch) parseRead() (err error) {
	m := &sc.read
	most := uint32(wire.BulkMax)
	if len(m.Runs) > 0 {
		most = wire.ScatteredReadMax
	}
	if m.Length > most {
		return status.Errorf(status.Protocol, "a read of %d bytes, at most %d", m.Length, most)
	}
	if sc.runs, err = wire.ParseRuns(sc.runs[:0], m.Offset, m.Runs, int(m.Length)); err != nil {
		return err
	}
	return checkRange(sc.span().Start, sc.span().Len())
}

// replyWithRuns reads and verifies the runs of a scattered READ, as far as they lie before size, and makes them the reply's bulk.
func replyWithRuns(e *env.Env, c *rpc.Call, ob readable, size uint64, client uint32) (count int, err error) {
	sc := scratchOf(e)
	buf := c.BulkBuffer(int(sc.read.Length) + 2*ofd.BlockBytes) // Each run is read in whole blocks, and then moved to its place.
	for _, run := range sc.runs {
		if run.Start >= size {
			break
		}
		run = run.Intersect(extent.Extent{End: size})
		data, err := ob.read(e, run, buf[count:][:ofd.WholeBlocks(run).Len()], client)
		if err != nil {
			return 0, err
		}
		count += copy(buf[count:], data.Bytes)
	}
	c.ReplyBulk = buf[:count]
	return count, nil
}
