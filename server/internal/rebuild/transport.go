package rebuild

import (
	"errors"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// unreachedTime is how long the MDS relays between two OSTs after one has failed to reach the other. Each further try
// keeps a range held for seconds.
const unreachedTime = time.Minute

// errNotFetched says that an OST could not read from another one. The relay that follows finds out whether the source
// itself is at fault.
var errNotFetched = errors.New("the blocks have to be relayed")

// canFetch reports whether each member that the pass writes can fetch from each other one, as far as is known.
func (p *pass) canFetch() bool {
	if p.copier.direct.Load() == 0 {
		return false
	}
	for _, to := range p.members {
		if !to.link.Fetches() {
			return false
		}
		for _, from := range p.members {
			if (p.writes(to) || p.compare) && to.link.avoids(from.OST) {
				return false
			}
		}
	}
	return true
}

// fetch has one OST read ext from another, and returns how many bytes it has written.
func (p *pass) fetch(from, to hold, ext extent.Extent, file *heal.File) (int, error) {
	if len(from.state.Capability) == 0 { // It was downgraded since canFetch.
		return 0, errNotFetched
	}
	reply, err := to.heal(&wirepb.HealRequest{
		Verb: wirepb.HealRequest_FETCH, Hold: to.number, Start: ext.Start, End: ext.End, Uid: file.UID, Gid: file.GID,
		Project: file.ProjID,
		Source:  from.asSource(),
	})
	if err != nil {
		return 0, err
	}
	if len(reply.FetchError) == 0 {
		return int(reply.Fetched), nil
	}
	p.noteUnreachable(from, to, reply)
	return 0, errNotFetched
}

// asSource names a shared hold to another OST.
func (h hold) asSource() *wirepb.FetchSource {
	return &wirepb.FetchSource{
		Target: []byte(h.link.Name()),
		Object: &wirepb.Object{
			Group: h.object.Group, Id: h.object.Id, OwnerSeq: h.object.OwnerSeq, OwnerOid: h.object.OwnerOid,
			Stripe: h.object.Stripe, Capability: h.state.Capability,
		},
		Hold: h.number,
	}
}

// noteUnreachable has the MDS relay between two OSTs for a while, if the reply says that one has not reached the other.
func (p *pass) noteUnreachable(from, to hold, reply *wirepb.HealReply) {
	if reply.Unreachable && to.link.avoid(from.OST) {
		p.copier.log.Warn("an OST cannot reach another, or gets its bytes too slowly, so the MDS relays their copies",
			"target", to.link.Name(), "source", from.link.Name(),
			"err", string(reply.FetchError))
	}
}

// relay reads ext from one OST and writes it to another, and returns how many bytes those were.
func (p *pass) relay(from, to hold, ext extent.Extent, file *heal.File) (int, error) {
	buffer := p.copier.buffers.Get().(*[rangeBytes]byte)
	defer p.copier.buffers.Put(buffer)
	read := rpc.Request{Op: wire.OpRead, Into: buffer[:ext.Len()],
		Body: &wirepb.ReadRequest{Object: from.object, Lock: from.number, Offset: ext.Start, Length: uint32(ext.Len())}}
	if err := from.link.do(&read); err != nil {
		return 0, err
	}
	write := rpc.Request{Op: wire.OpWrite, Bulk: [][]byte{buffer[:read.N]},
		Body: &wirepb.WriteRequest{
			Object: to.object, Lock: to.number, Offset: ext.Start, Uid: file.UID, Gid: file.GID, Project: file.ProjID,
		}}
	if err := to.link.do(&write); err != nil {
		return 0, err
	}
	p.copier.counters.relayed.Add(int64(read.N))
	return read.N, nil
}
