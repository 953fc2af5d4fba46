package ost

import (
	"github.com/strakefs/strake/fs/near"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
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
	o.near, err = near.Listen(near.Options{Open: o.ofd.Reader.OpenFile, Sums: o.ofd.Reader.AppendSums, Read: o.stats.readBytes.Add})
	if err != nil {
		o.o.Log.Info("clients of this host read over the network", "target", o.o.Name, "err", err)
	}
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
