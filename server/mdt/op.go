package mdt

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// op is one request that is being served. It decodes, locks, calls the name space (txn), publishes and replies; its parts keep the state of
// one concern each. One op belongs to each worker's Env and is used again, so that a request allocates nothing.
type op struct {
	h      *Handler
	e      *env.Env
	x      *target.Export
	xs     *export
	c      *rpc.Call
	client uint64
	cred   attr.Cred
	caller *wirepb.Caller
	now    attr.Time
	// again is what a replay knows of its first run; outcomes is what the reports of this one have made of their files.
	again    again
	outcomes outcomes

	txn      mdd.Txn
	locks    lockSet
	deps     dependencies
	grants   grants
	guard    guard
	layouts  layoutPlan
	reserved reservations

	// want is the bits that the client would like of the inode that lockOne is about to lock.
	want    ldlm.Bits
	writing bool // the operation makes the client a writer
	// expected is the file that must stay unsettled until the client is its writer.
	expected fid.FID
	// folder, to, child and other are the inodes of the operation, by their part in it.
	folder, to, child, other record.Inode
	move                     mdd.Rename
	// reported are the files of the batch of reports being applied, extents the data of one.
	reported []reportedFile
	extents  []mdd.Extent
	list     dirScan
	dots     [2]byte

	req requests
	rep replies
}

// requests holds one message of each kind that an MDT decodes.
type requests struct {
	lookup   wirepb.LookupRequest
	getattr  wirepb.GetattrRequest
	open     wirepb.OpenRequest
	create   wirepb.CreateRequest
	link     wirepb.LinkRequest
	unlink   wirepb.UnlinkRequest
	rename   wirepb.RenameRequest
	setattr  wirepb.SetattrRequest
	readdir  wirepb.ReaddirRequest
	xattr    wirepb.XattrRequest
	close    wirepb.CloseRequest
	reports  wirepb.ReportSizesRequest
	reopen   wirepb.ReopenRequest
	oneSize  [1]*wirepb.SizeReport
	enqueue  wirepb.EnqueueRequest
	sync     wirepb.SyncRequest
	path     wirepb.PathRequest
	layout   wirepb.LayoutRequest
	intent   wirepb.LayoutIntentRequest
	edit     wirepb.LayoutEditRequest
	swap     wirepb.SwapLayoutsRequest
	quotactl wirepb.QuotactlRequest
	statfs   wirepb.StatfsRequest
	readData wirepb.ReadDataRequest
	permit   wirepb.PermitRequest
	flock    wirepb.FlockRequest
	cancel   wirepb.CancelRequest
	ahead    wirepb.OpenAheadRequest
	setAttrs attr.Attr
}

// replies holds one message of each kind that an MDT answers with; their sub-messages are here too.
type replies struct {
	entry    wirepb.EntryReply
	unlink   wirepb.UnlinkReply
	rename   wirepb.RenameReply
	readdir  wirepb.ReaddirReply
	dirent   wirepb.Dirent
	xattr    wirepb.XattrReply
	seq      wirepb.SeqReply
	report   wirepb.ReportReply
	reopen   wirepb.ReopenReply
	statfs   wirepb.StatfsReply
	quotactl wirepb.QuotactlReply
	attr     wirepb.Attr
	attr2    wirepb.Attr
	parent   wirepb.Attr
	parent2  wirepb.Attr
	readData wirepb.ReadDataReply
	permit   wirepb.PermitReply
	ahead    wirepb.OpenAheadReply
	data     wirepb.Data
}

// opOf is the op of an Env, made at its first use.
func opOf(e *env.Env) *op {
	o, ok := e.State(env.LayerMDT).(*op)
	if !ok {
		o = &op{dots: [2]byte{'.', '.'}}
		o.deps.again, o.grants.again, o.guard.again, o.layouts.again = &o.again, &o.again, &o.again, &o.again
		o.guard.txn, o.layouts.txn = &o.txn, &o.txn
		e.SetState(env.LayerMDT, o)
	}
	return o
}

// begin readies the worker's op for a request.
func (h *Handler) begin(e *env.Env, x *target.Export, c *rpc.Call) *op {
	o := opOf(e)
	o.h, o.e, o.x, o.c, o.now = h, e, x, c, attr.TimeOf(h.o.Clock())
	o.client, o.xs, o.caller, o.want, o.writing = 0, nil, nil, 0, false
	o.again.on, o.outcomes = false, o.outcomes[:0]
	cause := ldlm.Local
	if x != nil {
		o.client = binary.BigEndian.Uint64(x.UUID[:])
		if o.xs, _ = x.State.(*export); o.xs != nil && o.xs.locks != nil {
			cause = o.xs.locks.ID()
		}
	}
	o.txn.Bind(h.ns, e)
	o.locks.begin(h, e, cause)
	o.deps.begin(h, c, o.client)
	o.grants.begin(h, e, o.xs, o.client, o.now)
	o.guard.begin(h, x, o.xs, c)
	o.layouts.h, o.layouts.x, o.layouts.c, o.layouts.now, o.reserved.h = h, x, c, o.now, h
	return o
}

// request is a message that can be used again.
type request interface {
	rpc.Message
	ResetVT()
}

// decode reads the request into m.
func (o *op) decode(m request) error {
	m.ResetVT()
	return o.c.Decode(m)
}

// callerRequest is a request that says who asks, and inodeRequest one that also addresses an inode.
type (
	callerRequest interface {
		request
		GetCaller() *wirepb.Caller
	}
	inodeRequest interface {
		callerRequest
		GetSeq() uint64
		GetOid() uint32
	}
)

// decodeAs is decode, and takes the request's caller.
func (o *op) decodeAs(m callerRequest) error {
	if err := o.decode(m); err != nil {
		return err
	}
	return o.as(m.GetCaller())
}

// decodeFor is decodeAs, and returns the inode that the request addresses.
func (o *op) decodeFor(m inodeRequest) (fid.FID, error) {
	if err := o.decodeAs(m); err != nil {
		return fid.FID{}, err
	}
	return o.fid(m.GetSeq(), m.GetOid())
}

// decodeInode reads a GetattrRequest, and the inode that it addresses into o.child. It takes no caller: who has the FID has looked it up.
func (o *op) decodeInode() error {
	m := &o.req.getattr
	if err := o.decode(m); err != nil {
		return err
	}
	f, err := o.fid(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	return o.txn.Get(f, &o.child)
}

// prepare does what comes before the first lock of a change: it cancels the locks that the client gives up, and throttles.
func (o *op) prepare(cancels []uint64, reserve bool) error {
	if err := o.grants.cancels(cancels); err != nil {
		return err
	}
	return o.throttle(reserve)
}

// as takes the caller of a request.
func (o *op) as(m *wirepb.Caller) error {
	o.caller = m
	if err := wire.Caller(m, &o.cred); err != nil || o.guard.policy == nil {
		return err
	}
	if uid := o.cred.UID; !o.guard.mapCaller(&o.cred) && (uid != 0 || !o.mountsOwn()) {
		return o.guard.unknown(status.Access, nodemap.UID, uid)
	}
	return nil
}

// fid joins and checks the FID of a request that addresses an inode, which must be in the client's fileset.
func (o *op) fid(seq uint64, oid uint32) (fid.FID, error) {
	f, err := anyFID(seq, oid)
	if err != nil {
		return f, err
	}
	return f, o.guard.reach(f)
}

// anyFID is fid wherever the inode is: for new ones, and where the client's right to it is checked otherwise.
func anyFID(seq uint64, oid uint32) (fid.FID, error) {
	f, err := wire.FID(seq, oid)
	if err != nil {
		return fid.FID{}, wire.ErrFID
	}
	return f, nil
}

// throttle waits for room in the device. reserve lets the operation use the last of it: it makes room, or ends something, or is a
// replay. A replay is never refused for space: its commit waits for room instead.
func (o *op) throttle(reserve bool) error {
	err := o.h.dev.Throttle(o.ctx(), reserve || o.again.on)
	if o.again.on && errors.Is(err, store.ErrNoSpace) {
		return nil
	}
	if err != nil && !reserve {
		return o.h.trash.throttleAfterPurge(o, err)
	}
	return err
}

// ctx ends with the call's connection; without a call, and for a replay, with the target.
func (o *op) ctx() context.Context { return o.h.contextFor(o.c, o.again.on) }

func (h *Handler) contextFor(c *rpc.Call, replay bool) context.Context {
	if c == nil || replay {
		return h.life
	}
	return h.contextOf(c)
}

// acquire takes the locks named; see lockSet.acquire.
func (o *op) acquire() (bool, error) {
	o.deps.list, o.deps.beyond = o.deps.list[:0], 0
	ok, err := o.locks.acquire(o.ctx())
	if err != nil {
		return false, fmt.Errorf("mdt: waiting for a lock: %w", err)
	}
	return ok, nil
}

// lockAll takes the locks named, however often it has to try.
func (o *op) lockAll() error {
	for {
		if ok, err := o.acquire(); ok || err != nil {
			return err
		}
		o.h.stats.restarts.Inc()
	}
}

// beginTx makes the operation's transaction. A replay has the time of its first run.
func (o *op) beginTx() {
	by := mdd.Origin{Now: o.now, Client: o.client, Replay: o.again.on}
	if o.caller != nil {
		by.Cred, by.Job = &o.cred, o.caller.Job
	}
	if o.xs != nil {
		if nid := o.xs.nid.Load(); nid != nil {
			by.NID = *nid
		}
	}
	o.txn.Begin(by)
}

// beginAfter declares the operation's last dependencies, and makes its transaction if it may go on: see dependencies.agree.
func (o *op) beginAfter(stamps ...record.Stamp) error {
	for _, s := range stamps {
		o.deps.add(s)
	}
	err := o.deps.agree()
	if err == nil {
		o.beginTx()
	}
	return err
}

// publish publishes a transaction that no reply goes with, and finishes the operation.
func (o *op) publish() error {
	_, err := o.txn.Publish()
	o.finish(err)
	return err
}

// mayBeOpen reports whether a client may have f open. During replay nobody knows yet.
func (o *op) mayBeOpen(f fid.FID) bool { return o.again.on || o.h.opens.count(f) > 0 }

// commit publishes the transaction with the reply.
func (o *op) commit(reply rpc.Message) error {
	o.noted(reply)
	if err := o.txn.PublishBy(func() error { return o.h.target.Commit(o.e, o.c, o.txn.Tx, reply) }); err != nil {
		return err
	}
	o.h.sharing.noteRemoved(o.txn.Removed, record.Stamp{Transno: store.Transno(o.c.Transno), Client: o.client})
	return nil
}

// settle reports whether the attributes of folder n in a reply that was made before publishing are what they were right
// after it. If other operations worked in the folder meanwhile, they are read again and settle returns true when the reply
// has to be encoded once more. The client takes those of the reply with the highest transno.
func (o *op) settle(n *record.Inode, m *wirepb.Attr) bool {
	if o.locks.alone(n.FID) {
		return false
	}
	if err := o.txn.Get(n.FID, n); err != nil {
		return false
	}
	o.putAttr(m, n)
	return true
}

// resend encodes a reply again after settle has changed it. What the slot keeps for a resend stays as it was: a client
// that lost a reply asks for attributes anew.
func (o *op) resend(m rpc.Message) {
	b := o.e.Alloc(m.SizeVT())
	if _, err := m.MarshalToSizedBufferVT(b); err == nil {
		o.c.RawReply = b // Else the reply made before publishing goes out: the change is made in any case.
	}
}

// entryReply fills the entry reply with an inode.
func (o *op) entryReply(n *record.Inode) *wirepb.EntryReply {
	r := &o.rep.entry
	o.putAttr(&o.rep.attr, n)
	r.Attr, r.Parent, r.Data = &o.rep.attr, nil, nil
	r.Layout, r.Symlink, r.Recovery = nil, nil, nil
	r.Handle, r.Created, r.Locks = 0, false, nil
	r.Capabilities, r.Ticket, r.Squashed, r.Damaged, r.Upgraded, r.SingleUse = nil, 0, false, false, false, false
	switch n.Type() {
	case attr.TypeFile:
		if r.Layout = layoutFor(o.x, n.Layout); n.OnMDT() > 0 {
			r.Data = o.putData(&o.rep.data, n)
		}
		if o.guard.signs() && o.c.Header.Op != wire.OpLookup {
			r.Capabilities = o.guard.capabilities(n, permit.Object{})
		}
	case attr.TypeDir:
		r.Layout = layoutFor(o.x, n.DefaultLayout)
	case attr.TypeLink:
		r.Symlink = n.Symlink
	}
	return r
}

// commitEntry publishes with an entry reply whose parent is the folder changed.
func (o *op) commitEntry(r *wirepb.EntryReply, folder *record.Inode) error {
	o.putAttr(&o.rep.parent, folder)
	r.Parent = &o.rep.parent
	if err := o.commit(r); err != nil {
		return err
	}
	if o.settle(folder, &o.rep.parent) {
		r.Locks = o.grants.list()
		o.resend(r)
		return nil
	}
	o.grants.attach(o.c)
	return nil
}

// commitGranted publishes with an entry reply that changes no folder.
func (o *op) commitGranted(r *wirepb.EntryReply) error {
	if err := o.commit(r); err != nil {
		return err
	}
	o.grants.attach(o.c)
	return nil
}

// putAttr fills m with n's attributes, as the client is to see them.
func (o *op) putAttr(m *wirepb.Attr, n *record.Inode) {
	n.NoXattr = len(n.Xattrs) == 0 && len(n.ACL) == 0 && len(n.DefaultACL) == 0
	wire.PutAttr(m, &n.Attr)
	m.Blocks = n.AllBlocks()
	if t := o.h.ns.Mtimes.AsOf(n); t != n.Ctime {
		m.MtimeAsOfNs = t.Sec*1e9 + int64(t.Nsec)
	}
	if o.guard.policy != nil {
		o.guard.show(m, n)
	}
}

// retry runs attempt until it does not ask to run again, and gives the locks back in between.
func (o *op) retry(attempt func() (again bool, err error)) error {
	for {
		if again, err := attempt(); err != nil || !again {
			return err
		}
		o.locks.release()
		o.h.stats.restarts.Inc()
	}
}

// finish does what follows from how the operation ended, while its locks are held. It ends the waits for inodes that are gone, and tells other
// clients that hold DOM of one that its bytes are of no use.
func (o *op) finish(err error) {
	o.txn.Abort()
	o.h.healing.dismiss(o)
	for i := 0; err == nil && i < len(o.txn.Died); i++ {
		f := o.txn.Died[i]
		o.h.ldlm.Deny(o.e, ldlm.InodeRes(f), status.Stale)
		o.h.ldlm.Deny(o.e, ldlm.FlockRes(f), status.Stale)
		o.h.ldlm.Discard(o.e, &lockd.LocalLock{Res: ldlm.InodeRes(f), Mode: ldlm.EX, Bits: ldlm.DOM, Cause: o.locks.cause, Own: true})
	}
	o.txn.Died = o.txn.Died[:0]
	if err == nil {
		o.h.suspects.afterRewrite(o.e, o.txn.Rewritten)
	}
	o.grants.finish(o.c, err)
}
