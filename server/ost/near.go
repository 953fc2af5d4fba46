package ost

import (
	"cmp"
	"errors"
	"os"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/near"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// openNear begins to hand out object files to clients of this host. Without it they read over the network like all others.
func (o *OST) openNear() {
	if !o.o.Near {
		return
	}
	if o.o.Guard != nil {
		o.o.Guard.Watch(o.nodemapsChanged)
	}
	var err error
	o.near, err = near.Listen(near.Options{Open: o.openFile, Sums: o.nearSums, Read: o.stats.readBytes.Add})
	if err != nil {
		o.o.Log.Info("clients of this host read over the network", "target", o.o.Name, "err", err)
	}
}

// errNoFile is an object that is no file of the host.
var errNoFile = errors.New("ost: the device keeps no files")

// openFile opens an object's file for a guest.
func (o *OST) openFile(id fid.ObjectID) (*os.File, error) {
	h, err := o.o.Device.Objects().Open(id)
	if err != nil {
		return nil, err
	}
	defer h.Close() //nolint:errcheck // Nothing was written.
	if f, ok := h.(store.Opener); ok {
		return f.OpenFile()
	}
	return nil, errNoFile
}

// nearSums appends the checksums of one piece of an object for a guest.
func (o *OST) nearSums(list near.Sums, id fid.ObjectID, piece uint64) (near.Sums, error) {
	e, _ := o.nearEnvs.Get().(*env.Env)
	if e == nil {
		e = env.New()
	}
	defer o.nearEnvs.Put(e)
	e.Reset()
	ob, err := o.acquire(e, id, ioShared)
	if ob == nil {
		return nil, cmp.Or(err, store.ErrNotFound)
	}
	defer o.release(ob, ioShared)
	size := uint64(ob.size.Load())
	if err := o.checkLength(ob, size); err != nil {
		return nil, err
	}
	for off := piece * near.PieceBytes; off < min(size, (piece+1)*near.PieceBytes); {
		s, err := o.segmentOf(e, ob, off/segmentBytes)
		if err != nil {
			return nil, err
		}
		for i := 0; i < segmentBlocks && off < size; i, off = i+1, off+blockBytes {
			check := near.CheckAsk
			if n := s.blocks[i]; n.state == summed {
				check = near.CheckSum
			} else if n.state == unsummed && !s.unreadable && off+blockBytes <= size {
				check = near.CheckNone
			}
			list = list.Append(check, s.blocks[i].sum^wire.ZeroPageSum)
		}
	}
	return list, nil
}

// admit gives a client mount its pass, if it verifies what it reads.
func (o *OST) admit(x *target.Export, r *wirepb.ConnectReply) {
	if o.near == nil || x.Kind != rpc.KindClient || !x.Features().Has(wire.FeatureSums) {
		return
	}
	p := peerOf(x)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.out { // It has ended since it was found.
		return
	}
	if x.Member().Policy().Confined() { // A guest gets any object, and keeps it.
		return
	}
	if p.guest == nil {
		p.guest = o.near.Admit()
	}
	r.Near = p.guest.Pass()
}

// shutOut ends that, before the client's locks go to others.
func (p *peer) shutOut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.out = true
	if p.guest != nil {
		p.guest.End()
	}
}
