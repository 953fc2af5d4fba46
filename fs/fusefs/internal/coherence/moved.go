package coherence

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"golang.org/x/sys/unix"
)

// This file makes the kernel follow a directory that another client has renamed, so that getcwd(3) keeps working in it and below it.
//
// No notification moves a dentry. But a directory has only one, which the kernel moves when a lookup finds the directory under another name. So a thread
// of this process looks the new path up.

const (
	// followersMax bounds the directories that are followed at once. A further one is followed when its old or new name is looked up.
	followersMax = 64
	// followWait is how long a LOOKUP waits for a move that is blocked: its own caller may hold the lock of a directory on the new path. For one that is
	// only slow it waits for followTime.
	followWait = 20 * time.Millisecond
	// followTime is how long after a recall the rename is expected: it waits for the other clients' locks too.
	followTime = 2 * time.Second
)

// MayMove follows a directory whose name another client has recalled, perhaps to rename it. It does not block.
func (n *Names) MayMove(dir fid.FID) {
	node := n.Node(dir)
	before, known := n.inodes.directories.place(node)
	if !known {
		return
	}
	n.startBounded(n.followers, func(ctx context.Context) {
		for pause := time.Millisecond; pause < followTime; pause *= 4 {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return
			}
			at, err := n.placeOf(ctx, node)
			if err != nil {
				return
			}
			if at != before {
				n.follow(ctx, node)
				return
			}
		}
	})
}

// LookedUp comes before the reply to a LOOKUP that has found the inode a, or with nil no such name. It may wait for the kernel.
func (n *Names) LookedUp(r Request, h *fuse.InHeader, name string, a *attr.Attr) {
	if a == nil {
		n.checkPlaces(r, h, name, 0)
		return
	}
	n.checkPlaces(r, h, name, n.Child(h.NodeId, name, a))
	if a.IsFile() {
		n.sizes.guardLookup(r, a)
	}
}

// checkPlaces comes before the reply that a name leads to node, 0 for nothing.
//
// If the kernel has another directory under the name, it unhashes that dentry after the reply and sends the LOOKUP once more. The dentry is put in its
// new place before that second reply, so that the caller never finds it missing.
func (n *Names) checkPlaces(ctx Request, h *fuse.InHeader, name string, node uint64) {
	at := dirName{h.NodeId, name}
	if name == "." || name == ".." {
		return
	}
	if n.internal.of(h) != nil { // The kernel will not move the dentry to another directory while a rename(2) is under way on this mount.
		if old, _ := n.inodes.directories.place(node); old.parent != 0 && old.parent != at.parent {
			n.inodes.directories.swapLeft(node, old)
		}
		return
	}
	if former := n.inodes.directories.found(at, node); former != 0 {
		ctx.YieldReader()
		if !n.awaitFollow(ctx, former) {
			n.fallbacks[fallbackMoveLate].Inc()
		}
	}
	// To move a dentry between directories the kernel needs locks that the caller may hold itself, and then it fails the call with ESTALE. The old name is
	// not true any more, so its dentry is removed; one that is in use stays, and is moved by this lookup or by the follower.
	old, _ := n.inodes.directories.place(node)
	if left := n.inodes.directories.swapLeft(node, dirName{}); left.parent != 0 && n.inodes.directories.nodeAt(left) == 0 {
		old = left
	}
	if old.parent != 0 && old.parent != at.parent {
		ctx.YieldReader()
		n.removeUnlessBlocked(old)
	}
}

// removeUnlessBlocked removes a dentry. It stops waiting when the notification is blocked, since the request in hand may hold the directory's lock.
func (n *Names) removeUnlessBlocked(at dirName) {
	remove := func() error { return n.conn.dropEntry(at, 0) }
	if !n.seesThreads {
		_, _ = n.notified(notifyWait, nil, remove)
		return
	}
	if call := n.startBoundedCall(n.drops, remove); call != nil {
		n.awaitCall(call, notifyWait)
	}
}

// awaitFollow follows a directory for a LOOKUP, and reports whether that has ended. If not, it goes on in the background.
func (n *Names) awaitFollow(ctx context.Context, node uint64) bool {
	call := n.startBoundedCall(n.lookupFollowers, func() error {
		n.follow(n.life, node)
		return nil
	})
	if call == nil {
		return false
	}
	began, looks := time.Now(), 0
	_ = poll(ctx, call.done, func() bool {
		// A wait for a dentry ends by itself: another follower is looking the same name up.
		stuck := time.Since(began) > followWait && (!n.seesThreads || (n.blocked(call) && !n.proc.WaitsForDentry(call.thread.Load())))
		looks = pick(stuck, looks+1, 0)
		return looks == 2 || time.Since(began) > followTime
	})
	return closed(call.done)
}

// LookupFailed comes after a LOOKUP that has failed with err. The kernel takes every error but EINTR and ENOMEM for the end of the name, and would
// unhash a directory's dentry under the processes that work there.
//
// dir, if not zero, is a directory that the name still leads to: a caller whom only the MDT refuses, such as a squashed root, is to get it, as it would
// from the kernel's cache. keep says that the name cannot be checked, and that the reply has to be ENOMEM.
func (n *Names) LookupFailed(ctx Request, h *fuse.InHeader, name string, err error) (dir fid.FID, keep bool) {
	kind := status.Of(err)
	if kind == status.NotExist || kind == status.Stale || kind == status.Interrupted || ctx.Err() != nil {
		return dir, false
	}
	at := dirName{h.NodeId, name}
	node := n.inodes.directories.nodeAt(at)
	if e := n.internal.of(h); e != nil { // The follower is root too, and has to reach the directories that only their owners may enter.
		node = e.finds.Load()
	}
	switch {
	case node == 0:
		return dir, false
	case kind == status.Access:
		if now, _ := n.placeOf(ctx, node); now == at {
			dir = n.FID(node)
		}
		return dir, false
	}
	n.log.Error("a directory's name cannot be checked: its caller gets ENOMEM, so that the kernel keeps the name", "fid", n.FID(node), "err", err)
	return dir, true
}

// placeOf asks the MDT for the name of a directory.
func (n *Names) placeOf(ctx context.Context, node uint64) (dirName, error) {
	parent, name, err := n.client.Place(ctx, n.FID(node))
	return pick(err == nil, dirName{n.Node(parent), name}, dirName{}), err
}

// follow looks up the present path of a directory. It does nothing for one that was removed, or moved out of the mount's root.
func (n *Names) follow(ctx context.Context, node uint64) {
	path, err := n.pathOf(ctx, node)
	if err != nil {
		return
	}
	root, err := n.useAnchor()
	if err != nil {
		return
	}
	defer n.releaseAnchor()
	e := &internalReplies{ordinary: true}
	_ = n.internal.run(e, func() error {
		dir := root
		for _, step := range path { // One at a time, since the path may be longer than PATH_MAX.
			e.finds.Store(step.node)
			if dir, err = unix.Openat(dir, step.name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err != nil {
				return err
			}
			defer unix.Close(dir)
			n.inodes.directories.swapLeft(step.node, dirName{})
		}
		return nil
	})
}

// pathStep is a directory and its name.
type pathStep struct {
	name string
	node uint64
}

// pathOf is the path of a directory from the root of the mount.
func (n *Names) pathOf(ctx context.Context, node uint64) (path []pathStep, err error) {
	for n.FID(node) != n.Root {
		at, err := n.placeOf(ctx, node)
		if err != nil || len(path) == depthMax {
			return nil, cmp.Or(err, error(status.Stale))
		}
		path = append(path, pathStep{at.name, node})
		node = at.parent
	}
	slices.Reverse(path)
	return path, nil
}
