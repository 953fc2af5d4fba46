package coherence

import (
	"errors"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"golang.org/x/sys/unix"
)

// Attrs keeps the attributes that the kernel has cached true, the size above all.
type Attrs struct {
	*mount
	sizes *sizes
	pages *Pages
}

// Getattr serves a GETATTR or STATX by calling fetch, which fills a. byHandle says that the kernel asks for an open file, before it reads or seeks.
func (t *Attrs) Getattr(r Request, h *fuse.InHeader, a *attr.Attr, byHandle bool, fetch func() error) error {
	if byHandle {
		t.readers.awaitRelease(r, h.NodeId)
	}
	version := t.sizes.version(h.NodeId)
	if err := fetch(); err != nil || !a.IsFile() {
		return err
	}
	shared, pagedWriter := t.client.SharedSize(a.FID)
	fetched := resizing{node: h.NodeId, size: a.Size, version: version}
	var err error
	if shared {
		err = t.sizes.syncAttr(r, h, fetched, byHandle, pagedWriter)
	} else {
		if byHandle {
			t.sizes.showOwnGrowth(r, h, fetched, pagedWriter)
		}
		t.sizes.withholdSize(h.NodeId)
	}
	t.keepUncached(a)
	if byHandle {
		t.noteReader(h, shared)
	}
	return err
}

// Setattr serves a SETATTR by calling change, which fills a. cacheable says that the reply may have a timeout; the handler must not block afterwards.
func (t *Attrs) Setattr(r Request, in *fuse.SetAttrIn, a *attr.Attr, change func() error) (cacheable bool, err error) {
	if t.pages.rollsBack(r, in) {
		return false, status.Perm // The kernel does not look at the result.
	}
	truncates := in.Valid&fuse.FATTR_SIZE != 0
	if truncates {
		replying := t.unseen.guardTruncate(r, in.NodeId)
		defer replying()
		t.sizes.truncates.own.Store(in.NodeId, new(ownTruncate))
		defer t.sizes.truncates.own.Delete(in.NodeId)
		t.pages.appends.finish(in.NodeId, nil)
		t.sizes.parts.forgetNode(in.NodeId)
	}
	if err := change(); err != nil {
		return false, err
	}
	if truncates {
		t.sizes.outdate(in.NodeId)
		t.sizes.admitOwnGrowth(r, growth{node: in.NodeId, to: a.Size, inPages: true})
	} else if a.IsFile() {
		t.sizes.syncLocked(r, a)
	}
	t.keepUncached(a)
	if cacheable = t.canObserve(&in.InHeader); cacheable { // The kernel takes these attributes even if a notification has overtaken the reply.
		t.replies.expect(&in.InHeader, in.NodeId, false)
	}
	return cacheable, nil
}

// Fallocate serves a FALLOCATE by calling change.
func (t *Attrs) Fallocate(r Request, in *fuse.FallocateIn, change func() error) error {
	t.pages.appends.finish(in.NodeId, nil)
	err := change()
	if err == nil && in.Mode&unix.FALLOC_FL_KEEP_SIZE == 0 {
		// After the reply the kernel clears its pages from its own size on, and with them what other clients have written there.
		t.sizes.syncLocked(r, &attr.Attr{FID: t.FID(in.NodeId)})
	}
	return err
}

// SyncSize comes before the reply to a LINK, or to a CREATE that has found a file which is open already. It may change the size in a.
func (t *Attrs) SyncSize(r Request, a *attr.Attr) { t.sizes.syncLocked(r, a) }

// Owner is the owner that the kernel has cached of a regular file. ok is false where that cannot be read.
func (t *Attrs) Owner(node uint64) (owner attr.Ownership, ok bool) {
	if !t.features.has(featureFileHandles) {
		return owner, false
	}
	st, err := t.statFile(node)
	return attr.OwnedBy(st.Uid, st.Gid), err == nil
}

// Invalidate makes the kernel request a node's attributes and ACLs again, and ignore those in replies that it is waiting for. It does not block.
func (t *Attrs) Invalidate(node uint64) { t.invalidateAttrs(node) }

// Drop is Invalidate for a lock recall: it first waits until the kernel has applied the replies that it has. recent says that a listing may be about to
// bring the node. The kernel takes no lock for the notification.
func (t *Attrs) Drop(g fid.FID, recent bool) {
	node := t.Node(g)
	t.replies.await(t.proc, func(r pendingReply) bool { return r.node == node && !r.listing })
	if err := t.conn.invalidate(node, -1, 0); recent && errors.Is(err, unix.ENOENT) {
		t.replies.await(t.proc, func(r pendingReply) bool { return r.listing })
		t.invalidateAttrs(node)
	}
}
