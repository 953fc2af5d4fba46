package fusefs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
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
	// followWait is how long a LOOKUP waits for the move. Its own caller may hold the lock of a directory on the new path.
	followWait = 20 * time.Millisecond
	// followTime is how long after a recall the rename is expected: it waits for the other clients' locks too.
	followTime = 2 * time.Second
)

// MayMove implements client.Mover.
func (f *FS) MayMove(dir fid.FID) {
	node := f.number(dir)
	before, known := f.directories.place(node)
	if !known {
		return
	}
	f.startFollower(f.followers, func(ctx context.Context) {
		for pause := time.Millisecond; pause < followTime; pause *= 4 {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return
			}
			at, err := f.placeOf(ctx, node)
			if err != nil {
				return
			}
			if at != before {
				f.follow(ctx, node)
				return
			}
		}
	})
}

// startFollower runs fn in the background if slots has room. The channel is closed when fn has returned, and nil if it was not begun.
func (f *FS) startFollower(slots chan struct{}, fn func(ctx context.Context)) <-chan struct{} {
	select {
	case slots <- struct{}{}:
	default:
		return nil
	}
	done := make(chan struct{})
	f.wait.Go(func() {
		fn(f.life)
		<-slots
		close(done)
	})
	return done
}

// checkPlaces comes before the reply that a name leads to node, 0 for nothing.
//
// If the kernel has another directory under the name, it unhashes that dentry after the reply and sends the LOOKUP once more. The dentry is put in its
// new place before that second reply, so that the caller never finds it missing.
func (f *FS) checkPlaces(ctx *requestContext, h *fuse.InHeader, name string, node uint64) {
	at := dirName{h.NodeId, name}
	if name == "." || name == ".." || f.errands.of(h) != nil {
		return
	}
	if former := f.directories.found(at, node); former != 0 {
		f.leaveTurn(ctx.cancel)
		limit := time.NewTimer(followWait)
		defer limit.Stop()
		select {
		case <-f.startFollower(f.lookupFollowers, func(ctx context.Context) { f.follow(ctx, former) }):
		case <-limit.C:
			f.fallbacks[fallbackMoveLate].Inc()
		}
	}
	// To move a dentry between directories the kernel needs locks that the caller may hold itself, and then it fails the call with ESTALE. The old name is
	// not true any more, so its dentry is removed; one that is in use stays, and is moved by this lookup or by the follower.
	if old, _ := f.directories.place(node); old.parent != 0 && old.parent != at.parent {
		f.leaveTurn(ctx.cancel)
		_, _ = f.notified(notifyWait, nil, func() error { return f.kernel.dropEntry(old, 0) })
	}
}

// spareDirectory comes after a LOOKUP that has failed with err. The kernel takes every error but EINTR and ENOMEM for the end of the name, and would
// unhash a directory's dentry under those who work there.
//
// A caller whom only the MDT refuses, such as a squashed root, gets the directory in a and no error if the name is still true, as it would from the
// kernel's cache. For a name that cannot be checked, keep says that the reply has to be ENOMEM.
func (f *FS) spareDirectory(ctx context.Context, who *mdc.Caller, h *fuse.InHeader, name string, a *attr.Attr, err error) (keep bool, _ error) {
	kind := status.Of(err)
	if kind == status.NotExist || kind == status.Stale || kind == status.Interrupted || ctx.Err() != nil {
		return false, err
	}
	at := dirName{h.NodeId, name}
	node := f.directories.nodeAt(at)
	if e := f.errands.of(h); e != nil { // The follower is root too, and has to reach the directories that only their owners may enter.
		node = e.finds.Load()
	}
	switch {
	case node == 0:
		return false, err
	case kind == status.Access:
		if now, _ := f.placeOf(ctx, node); now == at {
			err = f.c.Getattr(ctx, who, f.node(node), a)
		}
		return false, err
	}
	f.log.Error("a directory's name cannot be checked: its caller gets ENOMEM, so that the kernel keeps the name", "fid", f.node(node), "err", err)
	return true, err
}

// placeOf asks the MDT for the name of a directory.
func (f *FS) placeOf(ctx context.Context, node uint64) (dirName, error) {
	e, err := f.c.Place(ctx, f.node(node))
	if err != nil {
		return dirName{}, err
	}
	return dirName{f.number(e.Parent), e.Name}, nil
}

// follow looks up the present path of a directory. It does nothing for one that was removed, or moved out of the mount's root.
func (f *FS) follow(ctx context.Context, node uint64) {
	path, err := f.pathOf(ctx, node)
	if err != nil {
		return
	}
	root, err := f.useAnchor()
	if err != nil {
		return
	}
	defer f.releaseAnchor()
	e := &errand{ordinary: true}
	_ = f.errands.run(e, func() error {
		dir := root
		for _, step := range path { // One at a time, since the path may be longer than PATH_MAX.
			e.finds.Store(step.node)
			if dir, err = unix.Openat(dir, step.name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err != nil {
				return err
			}
			defer unix.Close(dir)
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
func (f *FS) pathOf(ctx context.Context, node uint64) (path []pathStep, err error) {
	for f.node(node) != f.opts.Root {
		at, err := f.placeOf(ctx, node)
		if err != nil || len(path) == depthMax {
			return nil, cmp.Or(err, error(status.Stale))
		}
		path, node = append(path, pathStep{at.name, node}), at.parent
	}
	slices.Reverse(path)
	return path, nil
}
