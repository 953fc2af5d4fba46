package ost

import (
	"context"
	"errors"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/quota/qsd"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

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

// limits is the OST's part of quota: what ids use, and the slave that keeps them within their shares.
type limits struct {
	kv    store.KV
	book  *quota.Book
	slave *qsd.Slave
	// master returns the connection of the quota master, or nil.
	master func() *rpc.Conn

	mu     sync.Mutex
	env    *env.Env // of the table's transactions; guarded by mu
	serial uint64   // the highest that the slave was given; guarded by mu
}

// noteSerial notes a serial of the master, and returns the highest so far. The next master continues above that, whatever its clock says.
func (l *limits) noteSerial(serial uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.serial = max(l.serial, serial)
	return l.serial
}

// init makes the slave. It knows no limits before start.
func (l *limits) init(o Options, master func() *rpc.Conn) {
	l.master = master
	l.kv = o.Device
	l.env = env.New()
	l.book = quota.NewBook(func(a *quota.Account) { l.slave.Opened(a) })
	l.slave = qsd.New(qsd.Options{Name: o.Name, Book: l.book, Ask: l.askMaster, Save: l.save, Log: o.Log, Stats: o.Stats})
}

// start enters the ids that had a limit when the OST was stopped.
// Precondition: the book is full.
func (l *limits) start() error {
	var ids []quota.ID
	var bad error
	err := store.ScanReadable(l.kv, env.New(), store.Range{Table: tableLimited}, func(k, _ []byte) bool {
		var id quota.ID
		if id, bad = quota.FromKey(k); bad == nil {
			ids = append(ids, id)
		}
		return bad == nil
	}, func(*store.Damage) bool { return true }) // The quota master tells all limits when it connects.
	if err = errors.Join(err, bad); err != nil {
		return err
	}
	l.slave.Start(ids)
	return nil
}

// save notes whether an id has a limit.
func (l *limits) save(id quota.ID, limited bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.env.Reset()
	tx := l.kv.Begin(l.env)
	if limited {
		tx.Put(tableLimited, id.AppendKey(nil), []byte{tableVersion})
	} else {
		tx.Delete(tableLimited, id.AppendKey(nil))
	}
	_, err := target.Publish(l.kv, tx)
	return err
}

// askMaster calls the quota master over the connection that it has made.
func (l *limits) askMaster(ctx context.Context, m *wirepb.QuotaAsk, r *wirepb.QuotaAskReply) error {
	conn := l.master()
	if conn == nil {
		return status.NotConnected
	}
	if err := conn.Callback(ctx, &rpc.Request{Op: wire.OpQuotaAsk, Body: m, Reply: r}); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.master() != conn { // Its successor has not been told of this reply's serial.
		return status.NotConnected
	}
	l.serial = max(l.serial, r.Serial)
	return nil
}

// join enters a client's connection, over which quota recalls what the client may gather.
func (l *limits) join(x *target.Export, conn *rpc.Conn) {
	p := peerOf(x)
	if p.quota == nil {
		return
	}
	p.quota.Connected(func(ctx context.Context, m *wirepb.QuotaRecall) error {
		if x.Member().Policy().MapsAny() { // It knows the ids by other numbers, or by none.
			m = &wirepb.QuotaRecall{Epoch: m.Epoch, All: true}
		}
		return conn.Callback(ctx, &rpc.Request{Op: wire.OpQuotaRecall, Body: m})
	})
}

// admitSpan lets a span of an object be written or allocated, whose owner is w if it has none yet; their caller still
// waits. The worker's admission, whose Asked the caller has set, holds what it was given: qsd.Slave.Admit.
func (o *OST) admitSpan(e *env.Env, id fid.ObjectID, w quota.Owner, span extent.Extent) error {
	to := &scratchOf(e).admission
	ob, err := o.ofd.Objects.Acquire(e, id)
	if ob == nil {
		return err
	}
	defer o.ofd.Objects.Release(ob)
	if now := o.ofd.Objects.Attr(ob); now.Owned {
		w = now.Owner.IDs
	}
	a := o.limits.book.Of(w)
	if !a.Held() {
		return nil
	}
	n := ofd.SpaceFor(span)
	if o.limits.slave.Try(a, n, to) {
		return nil
	}
	if n, err = ob.Unallocated(span); err != nil { // What is there already needs no space.
		return err
	}
	return o.limits.slave.Admit(a, n, to)
}

// allow tells a client what it may gather from now on for the owner of what it has written.
func (l *limits) allow(p *peer, w quota.Owner, m *wirepb.WriteRequest, r *wirepb.ObjectReply) {
	if p.quota == nil {
		return
	}
	a := l.slave.Settle(p.quota, l.book.Of(w), clampBytes(m.QuotaUsed), clampBytes(m.QuotaWant))
	r.QuotaFree, r.Quota, r.QuotaEpoch = a.Free, uint64(a.Bytes), a.Epoch
}

func clampBytes(n uint64) int64 { return int64(min(n, 1<<40)) }

// serve does what the quota master asks.
func (l *limits) serve(e *env.Env, c *rpc.Call) error {
	m, r := &wirepb.QuotaSlaveRequest{}, &wirepb.QuotaSlaveReply{}
	if err := c.Decode(m); err != nil {
		return err
	}
	e.WillWait()
	c.Reply = r
	l.noteSerial(m.Serial)
	return l.slave.Serve(c.Context(), m, r)
}

// Usage is what ids use of the OST at present.
func (o *OST) Usage() *quota.Book { return o.limits.book }

// objectBytes is the space of all objects that have an owner.
func (l *limits) objectBytes() uint64 {
	var n int64
	l.book.Each(func(a *quota.Account) bool {
		if a.ID.Kind == quota.User {
			n += a.Bytes.Load()
		}
		return true
	})
	return uint64(max(n, 0))
}
