package ost

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/quota/qsd"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// limits is the OST's part of quota: what ids use, and the slave that keeps them within their shares.
type limits struct {
	book  *quota.Book
	slave *qsd.Slave
	// unowned says that objects get no owner: they are charged to nobody. For benchmarks.
	unowned atomic.Bool

	mu     sync.Mutex
	env    *env.Env  // of the table's transactions; guarded by mu
	master *rpc.Conn // of the metadata target that is the quota master; guarded by mu
	serial uint64    // the highest that the slave was given; guarded by mu
}

// noteSerial notes a serial of the master, and returns the highest so far. The next master continues above that, whatever its clock says.
func (l *limits) noteSerial(serial uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.serial = max(l.serial, serial)
	return l.serial
}

// openLimits makes the slave. It knows no limits before startLimits.
func (o *OST) openLimits() {
	l := &o.limits
	l.env = env.New()
	l.book = quota.NewBook(func(a *quota.Account) { l.slave.Opened(a) })
	l.slave = qsd.New(qsd.Options{Name: o.o.Name, Book: l.book, Ask: o.askMaster, Save: o.saveLimit, Log: o.o.Log, Stats: o.o.Stats})
}

// startLimits enters the ids that had a limit when the OST was stopped.
// Precondition: the book is full.
func (o *OST) startLimits() error {
	var ids []quota.ID
	var bad error
	err := store.ScanReadable(o.o.Device, env.New(), store.Range{Table: tableLimited}, func(k, _ []byte) bool {
		var id quota.ID
		if id, bad = quota.FromKey(k); bad == nil {
			ids = append(ids, id)
		}
		return bad == nil
	}, func(*store.Damage) bool { return true }) // The quota master tells all limits when it connects.
	if err = errors.Join(err, bad); err != nil {
		return err
	}
	o.limits.slave.Start(ids)
	return nil
}

// saveLimit notes whether an id has a limit.
func (o *OST) saveLimit(id quota.ID, limited bool) error {
	l := &o.limits
	l.mu.Lock()
	defer l.mu.Unlock()
	l.env.Reset()
	tx := o.o.Device.Begin(l.env)
	if limited {
		tx.Put(tableLimited, id.AppendKey(nil), hotValue)
	} else {
		tx.Delete(tableLimited, id.AppendKey(nil))
	}
	_, err := target.Publish(o.o.Device, tx)
	return err
}

// masterConn is the MDT's connection, or nil.
func (l *limits) masterConn() *rpc.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.master
}

// askMaster calls the quota master over the connection that it has made.
func (o *OST) askMaster(ctx context.Context, m *wirepb.QuotaAsk, r *wirepb.QuotaAskReply) error {
	conn := o.limits.masterConn()
	if conn == nil {
		return status.NotConnected
	}
	if err := conn.Callback(ctx, &rpc.Request{Op: wire.OpQuotaAsk, Body: m, Reply: r}); err != nil {
		return err
	}
	o.limits.mu.Lock()
	defer o.limits.mu.Unlock()
	if o.limits.master != conn { // Its successor has not been told of this reply's serial.
		return status.NotConnected
	}
	o.limits.serial = max(o.limits.serial, r.Serial)
	return nil
}

// joinLimits enters an export's connection where quota has to call it: a client's for what it may gather, the master's for shares.
func (o *OST) joinLimits(x *target.Export, conn *rpc.Conn) {
	p := peerOf(x)
	switch {
	case p.quota != nil:
		p.quota.Connected(func(ctx context.Context, m *wirepb.QuotaRecall) error {
			if x.Member().Policy().MapsAny() { // It knows the ids by other numbers, or by none.
				m = &wirepb.QuotaRecall{Epoch: m.Epoch, All: true}
			}
			return conn.Callback(ctx, &rpc.Request{Op: wire.OpQuotaRecall, Body: m})
		})
	case x.Kind == rpc.KindMDT:
		o.limits.mu.Lock()
		o.limits.master = conn
		o.limits.mu.Unlock()
	}
}

// leaveLimits forgets a connection.
func (o *OST) leaveLimits(x *target.Export, conn *rpc.Conn) {
	o.limits.mu.Lock()
	defer o.limits.mu.Unlock()
	if o.limits.master == conn {
		o.limits.master = nil
	}
}

// admitSpan lets bytes [span[0], span[1]) of an object be written or allocated, whose owner is w if it has none yet; their caller still
// waits. The worker's admission, whose Asked the caller has set, holds what it was given: qsd.Slave.Admit.
func (o *OST) admitSpan(e *env.Env, id fid.ObjectID, w quota.Owner, span [2]uint64) error {
	to := &scratchOf(e).admission
	ob, err := o.acquire(e, id, ioShared)
	if ob == nil {
		return err
	}
	defer o.release(ob, ioShared)
	ob.mu.Lock()
	if ob.rec.owned {
		w = ob.rec.ids()
	}
	ob.mu.Unlock()
	a := o.limits.book.Of(w)
	if !a.Held() {
		return nil
	}
	n := int64((span[1]+unitBytes-1)&^(unitBytes-1) - span[0]&^(unitBytes-1))
	if o.limits.slave.Try(a, n, to) {
		return nil
	}
	if n, err = ob.holes(span[0], span[1]); err != nil { // What is there already needs no space.
		return err
	}
	return o.limits.slave.Admit(a, n, to)
}

// holes is how many bytes of [start, end) the host has to find space for, in whole blocks.
// Precondition: ob is loaded and ob.io is held.
func (ob *object) holes(start, end uint64) (int64, error) {
	from, to := int64(start&^(unitBytes-1)), int64((end+unitBytes-1)&^(unitBytes-1))
	ob.mu.Lock()
	dense := ob.blocks*sectorBytes >= uint64(max(to, (ob.size.Load()+unitBytes-1)&^(unitBytes-1)))
	ob.mu.Unlock()
	if dense {
		return 0, nil
	}
	fresh := int64(0)
	for at := from; at < to; {
		data, err := ob.h.SeekData(at)
		if errors.Is(err, store.ErrNotFound) {
			return fresh + to - at, nil
		}
		if err != nil {
			return 0, err
		}
		if data >= to {
			return fresh + to - at, nil
		}
		fresh += max(0, data&^(unitBytes-1)-at)
		if at, err = ob.h.SeekHole(data); err != nil {
			return 0, err
		}
		at = (at + unitBytes - 1) &^ (unitBytes - 1)
	}
	return fresh, nil
}

// allow tells a client what it may gather from now on for the owner of what it has written.
func (o *OST) allow(p *peer, w quota.Owner, m *wirepb.WriteRequest, r *wirepb.ObjectReply) {
	if p.quota == nil {
		return
	}
	a := o.limits.slave.Settle(p.quota, o.limits.book.Of(w), clampBytes(m.QuotaUsed), clampBytes(m.QuotaWant))
	r.QuotaFree, r.Quota, r.QuotaEpoch = a.Free, uint64(a.Bytes), a.Epoch
}

func clampBytes(n uint64) int64 { return int64(min(n, 1<<40)) }

// serveQuota does what the quota master asks.
func (o *OST) serveQuota(e *env.Env, c *rpc.Call) error {
	m, r := &wirepb.QuotaSlaveRequest{}, &wirepb.QuotaSlaveReply{}
	if err := c.Decode(m); err != nil {
		return err
	}
	e.WillWait()
	c.Reply = r
	o.limits.noteSerial(m.Serial)
	return o.limits.slave.Serve(c.Context(), m, r)
}

// Usage is what ids use of the OST at present.
func (o *OST) Usage() *quota.Book { return o.limits.book }
