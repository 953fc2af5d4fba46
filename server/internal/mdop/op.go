package mdop

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/store"
)

// Op is one operation: its locks, its dependencies and its transaction. It belongs to one goroutine at a time. Start
// uses its memory again, so that an operation allocates nothing.
type Op struct {
	Env *env.Env
	// By is who makes the change, and when. The caller sets Cred, and Job if it has one, before a Prepare method.
	By    mdd.Origin
	Locks LockSet
	Deps  Dependencies
	// Txn can read from Start on, and change from Begin on.
	Txn mdd.Txn

	core     *Core
	admitted bool
	// inReserve says that Freeing or Writing was admitted on a full device that has snapshots.
	inReserve bool
	// lockedByCaller says that the Prepare methods only read and check: in a compound transaction, and with copies.
	lockedByCaller bool
	// pooled says that Core.Own has made the Op and its Env.
	pooled bool
}

// Start readies o, which may be the zero value, for an own operation in the memory of e.
// Precondition: o holds no lock.
func (o *Op) Start(c *Core, e *env.Env) {
	o.core = c
	o.Env = e
	o.By = mdd.Origin{Now: attr.TimeOf(c.Clock())}
	o.admitted = false
	o.lockedByCaller = false
	o.Txn.Bind(c.NS, e)
	o.Locks.start(c.Locks, &c.users, e)
	o.Deps.start(&c.Sharing)
}

// Client is somebody for whom an operation is done.
type Client struct {
	// ID goes into stamps, and NID into the changelog.
	ID  uint64
	NID []byte
	// Locks is the client in the lock server, ldlm.Local if it can hold none.
	Locks ldlm.ClientID
	// SharedWaits is how often this operation has ended with ErrShared before.
	SharedWaits int
}

// ActFor makes an operation that has just started a client's. It leaves that client's locks alone, and is subject to
// commit on share.
func (o *Op) ActFor(c Client) {
	o.By.Client = c.ID
	o.By.NID = c.NID
	o.Locks.cause = c.Locks
	o.Deps.client = c.ID
	o.Deps.forClient = true
	o.Deps.waited = c.SharedWaits
}

// Replay makes a client's operation a replay, with the time and the dependencies of its first run.
func (o *Op) Replay(now attr.Time, dependencies []store.Transno) {
	o.By.Now = now
	o.By.Replay = true
	o.Deps.replay = true
	o.Deps.firstRun = dependencies
}

// acquire takes the locks named: see LockSet.acquire. What was declared under earlier locks does not count any more.
func (o *Op) acquire(ctx context.Context) (bool, error) {
	o.Deps.Reset()
	ok, err := o.Locks.acquire(ctx)
	if err != nil {
		return false, fmt.Errorf("mdt: waiting for a lock: %w", err)
	}
	return ok, nil
}

// LockAll takes the locks named, however often it has to try. After an error it holds none.
func (o *Op) LockAll(ctx context.Context) error {
	for {
		if ok, err := o.acquire(ctx); ok || err != nil {
			return err
		}
		o.core.Restarts.Inc()
	}
}

// lockByName repeats an attempt to lock the inodes that names lead to, for as long as it asks for that.
func (o *Op) lockByName(attempt func() (retry bool, err error)) error {
	for {
		if retry, err := attempt(); err != nil || !retry {
			return err
		}
		o.Locks.Release()
		o.core.Restarts.Inc()
	}
}

// retryIfPresent follows a read without locks that has found an inode gone. If that is one of dirs, the operation
// fails. Otherwise a name has been removed between the reads of its entry and of its inode.
func (o *Op) retryIfPresent(scratch *record.Inode, dirs ...fid.FID) (retry bool, err error) {
	for _, f := range dirs {
		if err := o.Txn.Get(f, scratch); err != nil {
			return false, err
		}
	}
	return true, nil
}

// Begin starts the transaction of an operation without dependencies.
func (o *Op) Begin() {
	o.lockedByCaller = false
	o.Txn.Begin(o.By)
}

// BeginAfter declares the operation's last dependencies, and starts its transaction if it may go on: see
// Dependencies.Agree.
func (o *Op) BeginAfter(ctx context.Context, stamps ...record.Stamp) error {
	for _, s := range stamps {
		o.Deps.Add(s)
	}
	if err := o.Deps.Agree(ctx); err != nil {
		return err
	}
	o.Begin()
	return nil
}

// BeginCompound starts a transaction of many changes. From here on the Prepare methods only read and check.
// Precondition: the caller has locked all inodes that the changes touch, and other clients' changes of these are on disk.
func (o *Op) BeginCompound() {
	o.lockedByCaller = true
	o.Txn.BeginCompound(o.By)
}

// mayBeOpen reports whether a client may have f open. During replay nobody knows yet.
func (o *Op) mayBeOpen(f fid.FID) bool { return o.By.Replay || o.core.IsOpen(f) }

// Publish publishes the transaction, and calls Finish. For an empty one it returns 0.
func (o *Op) Publish() (store.Transno, error) {
	o.mustBeAdmitted()
	n, err := o.Txn.Publish()
	if err == nil {
		o.notePublished(n)
	}
	o.Finish(err)
	return n, err
}

// PublishBy has publish publish Txn.Tx, to which it may add, as a request adds its reply slot. Finish must follow.
func (o *Op) PublishBy(publish func() (store.Transno, error)) error {
	o.mustBeAdmitted()
	var n store.Transno
	err := o.Txn.PublishBy(func() (err error) {
		n, err = publish()
		return err
	})
	if err == nil {
		o.notePublished(n)
	}
	return err
}

func (o *Op) mustBeAdmitted() {
	if !o.admitted && !o.Txn.Tx.Empty() {
		panic(fmt.Sprintf("mdop: a transaction of %d steps has not been admitted", len(o.Txn.Tx.Steps)))
	}
}

// notePublished comes while the names are locked, so that whoever finds one of them free also finds who has removed it.
func (o *Op) notePublished(n store.Transno) {
	o.core.Sharing.NotePublished(&o.Txn, record.Stamp{Transno: n, Client: o.By.Client})
}

// Finish ends the transaction, which is published if err is nil, and aborted otherwise. It ends the waits for inodes
// that are gone, and tells other clients that hold DOM of one that its bytes are of no use.
// Precondition: the operation's locks have not been released since an inode has died in the transaction.
func (o *Op) Finish(err error) {
	o.Txn.Abort()
	died := o.Txn.Died
	o.Txn.Died = died[:0]
	if err != nil {
		return
	}
	locks := o.core.Locks
	for _, f := range died {
		locks.Deny(o.Env, ldlm.InodeRes(f), status.Stale)
		locks.Deny(o.Env, ldlm.FlockRes(f), status.Stale)
		data := lockd.LocalLock{Res: ldlm.InodeRes(f), Mode: ldlm.EX, Bits: ldlm.DOM, Cause: o.Locks.cause, Own: true}
		locks.Discard(o.Env, &data)
	}
}

// End aborts what the operation has not published, and gives its locks back.
func (o *Op) End() {
	o.Txn.Abort()
	o.Locks.Release()
	if o.pooled {
		o.Env.Reset()
		o.core.idle.Put(o)
	}
}
