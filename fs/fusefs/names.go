package fusefs

import (
	"errors"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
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
	// notificationsMax bounds the notifications that wait in the kernel.
	notificationsMax = 64
)

// busyFolders counts, by node, requests during which the kernel holds a folder's lock: notifications about its entries would
// wait for them. Slots are shared, which costs time only.
type busyFolders struct {
	slots [1 << 12]atomic.Int32
	// next is closed when the next request comes; nil when nobody waits for it.
	next [1 << 12]atomic.Pointer[chan struct{}]
}

func slotOf(node uint64) int { return int((node * 0x9e3779b97f4a7c15) >> 52) }

func (b *busyFolders) enter(node uint64) {
	i := slotOf(node)
	b.slots[i].Add(1)
	if next := b.next[i].Load(); next != nil && b.next[i].CompareAndSwap(next, nil) {
		close(*next)
	}
}

// watch gives a channel that is closed once the folder is busy.
func (b *busyFolders) watch(node uint64) <-chan struct{} {
	i := slotOf(node)
	for {
		next := b.next[i].Load()
		if next == nil {
			ch := make(chan struct{})
			if next = &ch; !b.next[i].CompareAndSwap(nil, next) {
				continue
			}
		}
		if b.is(node) && b.next[i].CompareAndSwap(next, nil) { // it may have come before the channel
			close(*next)
		}
		return *next
	}
}

func (b *busyFolders) leave(node uint64) { b.slots[slotOf(node)].Add(-1) }

func (b *busyFolders) is(node uint64) bool { return b.slots[slotOf(node)].Load() > 0 }

// notified runs a notification in a goroutine of its own and waits for it, but not when stop is closed. done is false when it goes on,
// or could not be begun because too many do.
func (f *FS) notified(wait time.Duration, stop <-chan struct{}, fn func() error) (done bool, err error) {
	select {
	case f.drops <- struct{}{}:
	default:
		return false, nil
	}
	over := make(chan error, 1)
	f.wait.Go(func() {
		over <- fn()
		<-f.drops
	})
	limit := time.NewTimer(wait)
	defer limit.Stop()
	select {
	case err := <-over:
		return true, err
	case <-stop:
	case <-limit.C:
	}
	return false, nil
}

// tell lets the kernel cache what locks cover of an inode, and of the name that leads to it.
// Precondition: the reply is noted in f.replies.
func (f *FS) tell(a *attr.Attr, at dirName, out *fuse.EntryOut) {
	t := f.c.Tell(a, f.node(at.parent).Ino(), pick(f.features.has(featureFileHandles), at.name, ""))
	if t.Entry {
		out.SetEntryTimeout(cacheTime)
	}
	if t.Attr {
		out.SetAttrTimeout(cacheTime)
	}
}

// DropAttr implements client.Kernel. The kernel takes no lock for it.
func (f *FS) DropAttr(g fid.FID, recent bool) {
	node := f.number(g)
	f.replies.await(f.proc, func(r pendingReply) bool { return r.node == node && !r.listing })
	if err := f.kernel.invalidate(node, -1, 0); recent && errors.Is(err, unix.ENOENT) { // A listing may be about to bring the node.
		f.replies.await(f.proc, func(r pendingReply) bool { return r.listing })
		f.ignore(node)
	}
}

// DropEntries implements client.Kernel. It waits for no request of this mount.
func (f *FS) DropEntries(child fid.FID, names []client.Entry, believed bool) {
	if !believed {
		return
	}
	node := f.number(child)
	for _, e := range names {
		at := dirName{f.number(e.Parent), e.Name}
		f.replies.await(f.proc, func(r pendingReply) bool { return r.node == pick(r.listing, at.parent, node) })
		if f.expireByNotification(at) {
			continue
		}
		if err := f.expireByHandle(at, node); err != nil && !f.kernel.gone() {
			f.fallbacks[fallbackNameRemoved].Inc()
			f.log.Warn("a cached name cannot be expired and is removed: mounts below it are detached", "fid", child, "err", err)
			select {
			case <-f.startCall(func() error { return f.kernel.dropEntry(at, 0) }).done:
			case <-time.After(cacheTime): // The name has timed out.
			}
		}
	}
}

// expireByNotification reports whether the kernel has expired a name, or does not have it.
func (f *FS) expireByNotification(at dirName) bool {
	if !f.features.has(featureExpireOnly) {
		return false
	}
	if !f.busy.is(at.parent) {
		done, err := f.notified(notifyWait, f.busy.watch(at.parent), func() error { return f.kernel.dropEntry(at, expireOnly) })
		// A rename by this mount may have moved the dentry to another name, with its timeout.
		if done && (err == nil || errors.Is(err, unix.ENOENT) && !f.c.Renaming()) {
			return true
		}
	}
	f.fallbacks[fallbackNameByHandle].Inc()
	return false
}

// expireByHandle expires a name of node without the directory's lock.
func (f *FS) expireByHandle(at dirName, node uint64) error {
	root, err := f.useAnchor()
	if err != nil {
		return err
	}
	defer f.releaseAnchor()
	var fileType uint32
	expired := false
	err = f.errands.run(new(errand), func() error {
		fd, err := openByHandle(root, node, unix.O_PATH)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		st, err := cachedStat(fd)
		fileType = uint32(st.Mode) & attr.TypeMask
		expired = fileType == attr.TypeDir || f.opensName(fd, at) // A directory has one dentry.
		return err
	})
	if err == nil && !expired {
		err = f.revalidate(root, at, node, fileType)
	}
	return pick(errors.Is(err, unix.ESTALE), nil, err) // The kernel does not have the node or its directory.
}

// opensName reports whether a descriptor below the anchor refers to the dentry of this name.
func (f *FS) opensName(fd int, at dirName) bool {
	want, known := f.directories.path(at)
	got, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd))
	return known && err == nil && got == want
}

// revalidate expires one of a file's several dentries: it makes the kernel look the name up, and replies with no timeout.
func (f *FS) revalidate(root int, at dirName, node uint64, fileType uint32) error {
	var parent int
	err := f.errands.run(new(errand), func() (err error) {
		parent, err = openByHandle(root, at.parent, unix.O_PATH)
		return err
	})
	if err != nil {
		return err
	}
	e := &errand{parent: at.parent, child: node, childType: fileType}
	call := f.startCall(func() error {
		defer unix.Close(parent)
		return f.errands.run(e, func() error {
			for e.lookups.Load() == 0 { // Another thread may have refreshed the directory's attributes before this one needed them.
				e.retried.Store(false)
				f.ignore(at.parent)
				fd, err := unix.Openat(parent, at.name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
				if err != nil {
					return err
				}
				_ = unix.Close(fd)
			}
			return nil
		})
	})
	// The walk blocks on the directory's lock only if the kernel has no such dentry.
	defer e.abandoned.Store(true)
	if !f.awaitCall(call, notifyWait) || errors.Is(call.err, unix.ENOENT) {
		return nil
	}
	return call.err
}

// DropAll implements client.Kernel. The client takes back names and other attributes one by one; pages lie under locks of the OSTs.
func (f *FS) DropAll() {
	f.files.Range(func(_ uint64, h *client.Handle) bool {
		f.ignore(f.number(h.FID()))
		return true
	})
	f.dirs.Range(func(_ uint64, d *client.Dir) bool {
		f.ignore(f.number(d.FID()))
		return true
	})
	f.ignore(fuse.FUSE_ROOT_ID)
}
