package ost

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// serveAdvise reads bytes of an object into the host's page cache, or lets them go from there. Of an object that is not there it does nothing,
// and so it does with a device that has no cache.
func (o *OST) serveAdvise(e *env.Env, c *rpc.Call) error {
	m := &wirepb.AdviseRequest{Object: scratchOf(e).fresh()}
	if err := c.Decode(m); err != nil {
		return err
	}
	id, err := objectOf(m.Object)
	if err != nil {
		return err
	}
	if err := checkRange(m.Offset, m.Length); err != nil {
		return err
	}
	e.WillWait()
	if err := o.disk.enter(e, c, 0); err != nil {
		return err
	}
	defer o.disk.leave(0)
	ob, err := o.ofd.Objects.Acquire(e, id)
	if ob == nil {
		return err
	}
	defer o.ofd.Objects.Release(ob)
	return ob.Advise(m.Drop, m.Offset, m.Length)
}
