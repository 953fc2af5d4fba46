package mdt

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// op is one operation that runs: what it knows, its locks, its transaction, its messages. One belongs to each worker's Env
// and is used again, so that an operation allocates nothing.
type op struct {
	h      *Handler
	e      *env.Env
	x      *target.Export
	xs     *export
	c      *rpc.Call
	txn    mdd.Txn
	client uint64
	cred   attr.Cred
	caller *wirepb.Caller
	now    attr.Time

	// member is who the client is and policy what it may do, as when the request came; both may be nil. fileset is its folder, once that is
	// looked up.
	member  *nodemap.Member
	policy  *nodemap.Policy
	fileset fid.FID
	// Memory for the caller's groups, a walk to the fileset, capabilities and a seal.
	groups  []uint32
	fence   record.Inode
	signed  layout.Layout
	objects []permit.Object
	sealed  []byte

	locks lockSet
	list  dirScan
	// tmpl is the layout being made or destroyed, wish the template it follows.
	tmpl, wish layout.Layout
	dots       [2]byte
	// want is the bits that the client would like of the inode that lockOne is about to lock; granted are the locks that go
	// with the answer.
	want    ldlm.Bits
	writing bool // the operation makes the client a writer
	granted []uint64
	// reported are the files of the batch of reports being applied.
	reported []reportedFile
	extents  []mdd.Extent
	// dataGranted says that DOM goes with the answer, beside granted.
	dataGranted bool
	// folder, to, child and other are the inodes of the operation, by their part in it.
	folder, to, child, other record.Inode
	move                     mdd.Rename
	// again is what a replay knows of its first run; outcomes is what the reports of this one have made of their files.
	again    again
	outcomes []byte
	// deps is what the operation has declared to depend on since it took its locks: see depend.go.
	deps []record.Stamp
	// beyond is the newest change of another client that it rests on besides, shown the newest that its answer shows, and
	// awaits what has to be on disk before it starts over; tries is how often it has waited for that.
	beyond, shown, awaits store.Transno
	// above is the newest change of another client among the folders that a rename has walked.
	above  store.Transno
	tries  int
	moves  []move // what the quota master has allowed the operation
	needed []move // what it has to allow the data of reports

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
	data     wirepb.Data

	want      wirepb.LockWant
	grant     wirepb.LockGrant
	dataWant  wirepb.LockWant
	dataGrant wirepb.LockGrant
	locks     [2]*wirepb.LockGrant
	lockOnly  wirepb.EntryReply
}

// opOf is the op of an Env, made at its first use.
func opOf(e *env.Env) *op {
	o, ok := e.State(env.LayerMDT).(*op)
	if !ok {
		o = &op{dots: [2]byte{'.', '.'}, deps: newDeps()}
		o.list.init()
		e.SetState(env.LayerMDT, o)
	}
	return o
}

// begin readies the worker's op for a request.
func (h *Handler) begin(e *env.Env, x *target.Export, c *rpc.Call) *op {
	o := opOf(e)
	o.h, o.e, o.x, o.c = h, e, x, c
	o.client, o.xs, o.member = 0, nil, nil
	cause := ldlm.Local
	if x != nil {
		o.client, o.member = binary.BigEndian.Uint64(x.UUID[:]), x.Member()
		if o.xs, _ = x.State.(*export); o.xs != nil && o.xs.locks != nil {
			cause = o.xs.locks.ID()
		}
	}
	o.policy, o.fileset = o.member.Policy(), fid.FID{}
	o.locks.begin(h, e, cause)
	o.txn.Bind(h.ns, e)
	o.caller = nil
	o.beyond, o.shown, o.awaits = 0, 0, 0
	o.want, o.writing, o.granted = 0, false, o.granted[:0]
	o.again.on, o.outcomes = false, o.outcomes[:0]
	o.now = attr.TimeOf(h.o.Clock())
	return o
}

// end gives back what the operation holds.
func (o *op) end() { o.locks.release() }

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

// prepare does what comes before the first lock of a change: it cancels the locks that the client gives up, and throttles.
func (o *op) prepare(cancels []uint64, reserve bool) error {
	if err := o.cancels(cancels); err != nil {
		return err
	}
	return o.throttle(reserve)
}

// as takes the caller of a request.
func (o *op) as(m *wirepb.Caller) error {
	o.caller = m
	if err := wire.Caller(m, &o.cred); err != nil || o.policy == nil {
		return err
	}
	return o.mapCaller()
}

// fid joins and checks the FID of a request that addresses an inode, which must be in the client's fileset.
func (o *op) fid(seq uint64, oid uint32) (fid.FID, error) {
	f, err := anyFID(seq, oid)
	if err != nil {
		return f, err
	}
	return f, o.reach(f)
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
// replay.
func (o *op) throttle(reserve bool) error {
	return o.h.dev.Throttle(o.ctx(), reserve || o.again.on)
}

// ctx ends with the call's connection; without a call, and for a replay, with the target.
func (o *op) ctx() context.Context {
	if o.c == nil || o.again.on {
		return o.h.life
	}
	return o.h.contextOf(o.c)
}

// acquire takes the locks named; see lockSet.acquire.
func (o *op) acquire() (bool, error) {
	o.deps, o.beyond = o.deps[:0], 0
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

// publish publishes a transaction that no reply goes with, and finishes the operation.
func (o *op) publish() error {
	_, err := o.txn.Publish()
	o.finish(err)
	return err
}

// noteRemoved remembers who took names away in transaction n, for commit on share. The names are locked until then.
func (o *op) noteRemoved(n store.Transno) {
	if o.h.sharing.level.Load() == shareNothing {
		return
	}
	for _, e := range o.txn.Removed {
		o.h.sharing.removed.add(removalKey(e.Dir, e.Cookie), record.Stamp{Transno: n, Client: o.client}, o.h.dev.Committed())
	}
}

// mayBeOpen reports whether a client may have f open. During replay nobody knows yet.
func (o *op) mayBeOpen(f fid.FID) bool { return o.again.on || o.h.opens.count(f) > 0 }

// commit publishes the transaction with the reply.
func (o *op) commit(reply rpc.Message) error {
	o.noted(reply)
	if err := o.h.target.Commit(o.e, o.c, o.txn.Tx, reply); err != nil {
		return err
	}
	o.txn.Published()
	o.noteRemoved(store.Transno(o.c.Transno))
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
	r.Capabilities, r.Ticket, r.Squashed = nil, 0, false
	switch n.Type() {
	case attr.TypeFile:
		if r.Layout = n.Layout; n.OnMDT() > 0 {
			r.Data = o.putData(&o.rep.data, n)
		}
		if o.signs() && o.c.Header.Op != wire.OpLookup {
			r.Capabilities = o.capabilities(n, permit.Object{})
		}
	case attr.TypeDir:
		r.Layout = n.DefaultLayout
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
		r.Locks = o.grants()
		o.resend(r)
		return nil
	}
	o.attach()
	return nil
}

// commitGranted publishes with an entry reply that changes no folder.
func (o *op) commitGranted(r *wirepb.EntryReply) error {
	if err := o.commit(r); err != nil {
		return err
	}
	o.attach()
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
	if o.policy != nil {
		o.show(m, n)
	}
}
