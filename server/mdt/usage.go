package mdt

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/target"
)

// Limits is what an MDT wants of the quota master; qmt.Master is one.
type Limits interface {
	// Inode decides whether an account may have so many inodes, which is above its bound. It waits for nothing.
	Inode(a *quota.Account, count int64) error
	// Quotactl does what a tool asks on behalf of who. It may wait for OSTs until ctx ends.
	Quotactl(ctx context.Context, who *attr.Cred, q *wirepb.QuotactlRequest, r *wirepb.QuotactlReply) error
	// Move is told of a file of so many bytes that is about to be given to an id, and refuses it where there is no room, unless the change is
	// exempt. After nil Moved follows, when the change is published or given up. It may wait for OSTs until ctx ends.
	Move(ctx context.Context, id quota.ID, bytes int64, exempt bool) error
	Moved(id quota.ID, bytes int64)
	// Charged is Moved for bytes on the MDT: they are in its book by now, or were given up.
	Charged(id quota.ID, bytes int64)
	// Far reports whether an account is so far from its limit of space that more bytes can be promised to it. It waits for nothing.
	Far(a *quota.Account, more int64) bool
	// Project enters what a project may still use, for df.
	Project(ctx context.Context, project uint32, r *wirepb.StatfsReply)
}

// charge is a change of usage by the operation's transaction. counted says that it is in the book already.
type charge struct {
	accounts *quota.Accounts
	usage    quota.Usage
	counted  bool
}

func ownerOf(n *record.Inode) quota.Owner {
	return quota.Owner{UID: n.UID, GID: n.GID, Project: n.ProjID}
}

// usageOf is what an inode counts for here.
func usageOf(n *record.Inode) quota.Usage { return quota.Usage{Inodes: 1, Bytes: n.Space()} }

// accounts are those of an inode's owner. Most operations of a worker concern the same one.
func (o *op) accounts(n *record.Inode) *quota.Accounts {
	if owner := ownerOf(n); o.lastOwner == nil || o.lastBook != o.h.usage || o.lastOwner.Owner != owner {
		o.lastOwner, o.lastBook = o.h.usage.Of(owner), o.h.usage
	}
	return o.lastOwner
}

// admit charges a new inode to its owner, unless a limit forbids it. Root makes what it wants, and what is replayed was admitted.
func (o *op) admit(n *record.Inode) error {
	o.admitted = n.FID
	if o.h.accounting.off() {
		return nil
	}
	a := o.accounts(n)
	if o.h.o.Limits == nil || o.cred.Can(attr.CapsQuota) || o.again.on || o.c == nil {
		o.charge(a, quota.Usage{Inodes: 1}, false)
		return nil
	}
	if err := o.h.accounting.admit(a, o.h.passed); err != nil {
		return err
	}
	o.charge(a, quota.Usage{Inodes: 1}, true)
	return nil
}

// passed decides on a new inode of an account that passes its bound.
func (h *Handler) passed(a *quota.Account, count int64) error {
	if !h.limited.Has(a.ID.Kind) {
		return nil
	}
	return h.o.Limits.Inode(a, count)
}

// discharge takes an inode that ends off its owner's usage.
func (o *op) discharge(n *record.Inode) {
	if !o.h.accounting.off() {
		o.charge(o.accounts(n), usageOf(n).Negated(), false)
	}
}

// charge enters a change of usage in the transaction, and in the book once that is published.
func (o *op) charge(a *quota.Accounts, u quota.Usage, counted bool) {
	o.tx.Delta(o.h.tables.Usage, a.Owner.AppendKey(o.e.Alloc(quota.OwnerSize)[:0]), u.Append(o.e.Alloc(quota.UsageSize)[:0]))
	o.charges = append(o.charges, charge{a, u, counted})
}

// charged enters in the book what a published transaction has changed.
func (o *op) charged() {
	for _, c := range o.charges {
		if !c.counted {
			o.h.accounting.add(c.accounts, c.usage)
		}
	}
	o.charges = o.charges[:0]
}

// uncharge takes out of the book what no transaction has changed after all.
func (o *op) uncharge() {
	for _, c := range o.charges {
		if c.counted {
			o.h.accounting.add(c.accounts, c.usage.Negated())
		}
	}
	o.charges = o.charges[:0]
}

// chown moves an inode's charge. was is its owner before; who is not root needs room under the limits of the new one.
func (o *op) chown(was *quota.Accounts, n *record.Inode) error {
	if o.h.accounting.off() || was.Owner == ownerOf(n) {
		return nil
	}
	if err := o.admit(n); err != nil {
		return err
	}
	o.chargeSpace(n, n.Space())
	o.charge(was, usageOf(n).Negated(), false)
	return nil
}

// move is space that a change of owner, or a write, brings to an id: bytes on OSTs, and here.
type move struct {
	id          quota.ID
	bytes, here int64
}

// room tells the quota master which ids get a file's space, and refuses a change by who is not root where one has no room for it. It may wait,
// so it comes before any lock; moved follows in any case.
func (o *op) room(n *record.Inode, a *attr.Attr, valid attr.Valid) error {
	if o.h.o.Limits == nil || o.h.accounting.off() || o.again.on || n.AllBlocks() == 0 {
		return nil
	}
	for _, c := range [...]struct {
		bit      attr.Valid
		kind     quota.Kind
		was, now uint32
	}{{attr.ValidUID, quota.User, n.UID, a.UID}, {attr.ValidGID, quota.Group, n.GID, a.GID}, {attr.ValidProjID, quota.Project, n.ProjID, a.ProjID}} {
		if !valid.Has(c.bit) || c.was == c.now {
			continue
		}
		m := move{quota.ID{Kind: c.kind, Num: c.now}, int64(n.Blocks) * 512, n.Space()}
		if err := o.h.o.Limits.Move(o.ctx(), m.id, m.bytes+m.here, o.cred.Can(attr.CapsQuota)); err != nil {
			return err
		}
		o.moves = append(o.moves, m)
	}
	return nil
}

// moved ends what room or allow began.
func (o *op) moved() {
	for _, m := range o.moves {
		o.h.o.Limits.Moved(m.id, m.bytes)
		o.h.o.Limits.Charged(m.id, m.here)
	}
	o.moves = o.moves[:0]
}

// loadUsage reads the table of usage into the book. A device of a version that kept none has its inodes counted.
func (h *Handler) loadUsage(e *env.Env) error {
	found := false
	var bad error
	err := h.dev.Scan(e, h.tables.Usage, nil, nil, func(k, v []byte) bool {
		var owner quota.Owner
		var n quota.Usage
		if owner, n, bad = quota.ParseUsage(k, v); bad == nil {
			h.usage.Of(owner).Add(n.Bytes, n.Inodes)
			found = true
		}
		return bad == nil
	})
	if err = errors.Join(err, bad); err != nil || found {
		return err
	}
	sums, err := CountInodes(func(fn func(k, v []byte) bool) error { return h.dev.Scan(e, h.tables.Inode, nil, nil, fn) })
	if err != nil || len(sums) == 0 {
		return err
	}
	e.Reset()
	tx := h.dev.Begin(e)
	for owner, n := range sums {
		h.usage.Of(owner).Add(n.Bytes, n.Inodes)
		tx.Delta(h.tables.Usage, owner.AppendKey(nil), n.Append(nil))
	}
	_, err = target.Publish(h.dev, tx)
	return err
}

// CountInodes counts the inodes of each owner, and their bytes here, in the records of an inode table.
func CountInodes(scan func(fn func(k, v []byte) bool) error) (map[quota.Owner]quota.Usage, error) {
	sums := map[quota.Owner]quota.Usage{}
	var bad error
	err := scan(func(k, v []byte) bool {
		var f fid.FID
		var n record.Inode
		if f, bad = fid.FromKey(k); bad == nil {
			bad = n.Decode(f, v)
		}
		if bad != nil {
			return false
		}
		sums[ownerOf(&n)] = sums[ownerOf(&n)].Plus(usageOf(&n))
		return true
	})
	if err = errors.Join(err, bad); err != nil {
		return nil, fmt.Errorf("mdt: counting inodes: %w", err)
	}
	return sums, nil
}

// errNoLimits is the answer of an MDT without a quota master.
var errNoLimits = status.Errorf(status.NotSupport, "mdt: no quota master here")

// quotactl hands a tool's request to the quota master.
func (o *op) quotactl() error {
	m := &o.req.quotactl
	if err := o.decode(m); err != nil {
		return err
	}
	if err := o.as(m.Caller); err != nil {
		return err
	}
	if o.h.o.Limits == nil {
		return errNoLimits
	}
	o.e.WillWait()
	r := &o.rep.quotactl
	r.Reset()
	if err := o.askMaster(m, r); err != nil {
		return err
	}
	o.c.Reply = r
	return nil
}
