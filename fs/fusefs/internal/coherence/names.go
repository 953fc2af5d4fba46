package coherence

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"golang.org/x/sys/unix"
)

// This file takes back the names and attributes that the kernel has cached.
//
// Most recalled names are still true, so a name is expired and never removed: the kernel looks it up again at its next use and keeps its dentry. Removing
// the dentry, or raising the connection's epoch, would make getcwd(3) fail there and detach every mount below it.
//
// The notification that expires a name waits for the kernel's lock of the directory. A request of this mount may hold that lock while it waits for the
// client that recalls the name. So a name is also expired without that lock, by opening its inode by handle.
//
// Invariant: the kernel gets a name with a timeout only where that second way works (featureFileHandles) and the reply can be tracked (replies.go).

const (
	// notifyWait is how long a notification is given before the name is expired by handle.
	notifyWait = 5 * time.Millisecond
	// walkPatience is how long the expiry of a name waits for a walk that sleeps for an unknown reason.
	walkPatience = time.Second
	// notificationsMax bounds the notifications that wait in the kernel.
	notificationsMax = 64
)

// Names keeps the kernel's directory entries true.
type Names struct {
	*mount
	sizes  *sizes
	inodes *Inodes
	unused unusedNodes
	busyDirectories
	// drops bounds the notifications that wait in the kernel.
	drops chan struct{}
	// followers bounds the directories that are followed after a recall, and lookupFollowers those for which a LOOKUP waits.
	followers, lookupFollowers chan struct{}
}

// Cacheable says which parts of a reply may have a timeout, provided that locks cover them.
type Cacheable struct{ Attr, Name bool }

// Reply records a reply that gives the kernel the inode a under a name in the request's directory. It counts a lookup, so the reply
// must then be sent with this node. The handler must not block afterwards.
func (n *Names) Reply(h *fuse.InHeader, name string, a *attr.Attr) Cacheable {
	node, seen := n.Child(h.NodeId, name, a), n.canObserve(h)
	n.keepUncached(a)
	n.inodes.lookedUp(node, a, dirName{h.NodeId, name}, h.Pid)
	if seen {
		n.replies.expect(h, node, false)
	}
	if !seen || IsBranch(node) {
		return Cacheable{}
	}
	return Cacheable{Attr: true, Name: n.features.has(featureFileHandles) && !IsBranch(h.NodeId)}
}

// ReplyListed is Reply for an entry of a READDIRPLUS. If the attributes are not cacheable the entry must go out without a node: a directory that has
// moved and a size that other clients change are left to a LOOKUP, which can wait for the kernel.
func (n *Names) ReplyListed(h *fuse.InHeader, name string, a *attr.Attr) Cacheable {
	node, at := n.Child(h.NodeId, name, a), dirName{h.NodeId, name}
	if name == "." || name == ".." || IsBranch(node) || !n.canObserve(h) || !n.inodes.directories.agrees(at, node) {
		return Cacheable{}
	}
	if shared, _ := n.client.SharedSize(a.FID); shared {
		return Cacheable{}
	}
	n.sizes.withholdSize(node)
	n.keepUncached(a)
	n.replies.expect(h, h.NodeId, true)
	n.inodes.lookedUp(node, a, at, h.Pid)
	return Cacheable{Attr: true, Name: n.features.has(featureFileHandles) && !IsBranch(h.NodeId)}
}

// GenerationOf is the generation for a reply with inode a, once Reply or ReplyListed has recorded that.
func (n *Names) GenerationOf(a *attr.Attr) uint64 {
	if !a.IsDir() || a.FID.IsAlias() {
		return Generation
	}
	return uint64(n.inodes.directories.generation(n.Node(a.FID)))
}

// Change is the directories that the kernel has found for an RMDIR or a RENAME, as of the request's beginning. While it waits for the
// reply, lookups of the same names may already show its result, and the kernel still changes the dentries that it had found.
type Change struct {
	// FoundDir is the inode number of the directory that the kernel marks as dead if the request succeeds, or 0 if that is not known.
	// The kernel does so whichever directory the MDT has removed, so the MDT has to refuse if another client has renamed this one.
	FoundDir uint64

	source, target namedNode
	isExchange     bool
}

// BeginRmdir comes before an RMDIR is sent.
func (n *Names) BeginRmdir(h *fuse.InHeader, name string) Change {
	at := dirName{h.NodeId, name}
	node := n.inodes.directories.lastAt(at)
	return Change{FoundDir: n.inoOf(node), target: namedNode{at, node}}
}

// BeginRename comes before a RENAME is sent.
func (n *Names) BeginRename(in *fuse.RenameIn, from, to string) Change {
	t := &n.inodes.directories
	c := Change{source: t.named(dirName{in.NodeId, from}), target: t.named(dirName{in.Newdir, to})}
	c.isExchange = in.Flags&unix.RENAME_EXCHANGE != 0
	if in.Flags&(unix.RENAME_EXCHANGE|unix.RENAME_NOREPLACE) == 0 {
		c.FoundDir = n.inoOf(c.target.node)
	}
	return c
}

func (n *Names) inoOf(node uint64) uint64 {
	if node == 0 || IsBranch(node) {
		return 0
	}
	return n.FID(node).Ino()
}

// Removed records a successful RMDIR.
func (n *Names) Removed(c *Change) { n.inodes.directories.removed(c.target) }

// Renamed records a successful RENAME.
func (n *Names) Renamed(c *Change) { n.inodes.directories.renamed(c.source, c.target, c.isExchange) }

// notified runs the notification fn in a goroutine of its own, and waits for it until the time is over or stop is closed. done is false if the
// notification is still blocked, or was not sent because too many others are.
func (n *Names) notified(wait time.Duration, stop <-chan struct{}, fn func() error) (done bool, err error) {
	var result error
	over := n.startBounded(n.drops, func(context.Context) { result = fn() })
	if over == nil {
		return false, nil
	}
	select {
	case <-over:
		return true, result
	case <-stop:
	case <-time.After(wait):
	}
	return false, nil
}

// Drop makes the kernel look a name of child up again. It waits for no request of this mount.
func (n *Names) Drop(parent fid.FID, name string, child fid.FID) {
	node, at := n.Node(child), dirName{n.Node(parent), name}
	n.replies.await(n.proc, func(r pendingReply) bool { return r.node == pick(r.listing, at.parent, node) })
	if n.expireByNotification(at) {
		return
	}
	if err := n.expireByHandle(at, node); err != nil && !n.conn.Gone() {
		n.fallbacks[fallbackNameRemoved].Inc()
		n.log.Warn("a cached name cannot be expired and is removed: mounts below it are detached", "fid", child, "err", err)
		select {
		case <-n.startCall(func() error { return n.conn.dropEntry(at, 0) }).done:
		case <-time.After(Timeout): // The name has timed out.
		}
	}
}

// TryDropMany is Drop for names of one directory, where names[i] leads to children[i]. It changes goroutines once, and Drop does so for each name.
// If it reports false, each name still needs a Drop.
func (n *Names) TryDropMany(parent fid.FID, names []string, children []fid.FID) bool {
	dir := n.Node(parent)
	if !n.features.has(featureExpireOnly) || n.isBusy(dir) {
		return false
	}
	n.replies.await(n.proc, func(r pendingReply) bool {
		if r.listing {
			return r.node == dir
		}
		return slices.ContainsFunc(children, func(child fid.FID) bool { return n.Node(child) == r.node })
	})
	done, err := n.notified(notifyWait, n.watch(dir), func() error {
		for _, name := range names {
			if err := n.conn.dropEntry(dirName{dir, name}, expireOnly); !n.isExpired(err) {
				return err
			}
		}
		return nil
	})
	return done && err == nil
}

// isExpired judges the result of a notification. A name that the kernel lacks may have been renamed by this mount, which keeps its timeout.
func (n *Names) isExpired(err error) bool {
	return err == nil || (errors.Is(err, unix.ENOENT) && !n.client.Renaming())
}

// expireByNotification reports whether the kernel has expired a name, or does not have it.
func (n *Names) expireByNotification(at dirName) bool {
	if !n.features.has(featureExpireOnly) {
		return false
	}
	if !n.isBusy(at.parent) {
		done, err := n.notified(notifyWait, n.watch(at.parent), func() error { return n.conn.dropEntry(at, expireOnly) })
		if done && n.isExpired(err) {
			return true
		}
	}
	n.fallbacks[fallbackNameByHandle].Inc()
	return false
}

// expireByHandle expires a name of node without the directory's lock.
func (n *Names) expireByHandle(at dirName, node uint64) error {
	root, err := n.useAnchor()
	if err != nil {
		return err
	}
	defer n.releaseAnchor()
	var fileType uint32
	expired := false
	err = n.internal.run(new(internalReplies), func() error {
		fd, err := n.openPath(root, node)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		st, err := cachedStat(fd)
		fileType = uint32(st.Mode) & attr.TypeMask
		expired = fileType == attr.TypeDir || n.opensName(fd, at) // A directory has one dentry.
		return err
	})
	if err == nil && !expired {
		err = n.revalidate(root, at, node, fileType)
	}
	return pick(errors.Is(err, unix.ESTALE), nil, err) // The kernel does not have the node or its directory.
}

// opensName reports whether a descriptor below the anchor refers to the dentry of this name.
func (n *Names) opensName(fd int, at dirName) bool {
	want, known := n.inodes.directories.path(at)
	got, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd))
	return known && err == nil && got == want
}

// revalidate expires one of a file's several dentries: it makes the kernel look the name up, and replies with no timeout.
func (n *Names) revalidate(root int, at dirName, node uint64, fileType uint32) error {
	var parent int
	err := n.internal.run(new(internalReplies), func() (err error) {
		parent, err = n.openPath(root, at.parent)
		return err
	})
	if err != nil {
		return err
	}
	e := &internalReplies{parent: at.parent, child: node, childType: fileType}
	call := n.startCall(func() error {
		defer unix.Close(parent)
		return n.internal.run(e, func() error {
			for e.lookups.Load() == 0 { // Another thread may have refreshed the directory's attributes before this one needed them.
				e.retried.Store(false)
				n.invalidateAttrs(at.parent)
				// An open could sleep while the table of descriptors grows, and would then count as blocked.
				const walkOnly = unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT | unix.AT_STATX_DONT_SYNC
				if err := unix.Statx(parent, at.name, walkOnly, 0, new(unix.Statx_t)); err != nil {
					return err
				}
			}
			return nil
		})
	})
	// The walk blocks on the directory's lock only if the kernel has no such dentry.
	defer e.abandoned.Store(true)
	if !n.awaitWalk(call, walkPatience) || errors.Is(call.err, unix.ENOENT) {
		return nil
	}
	return call.err
}
