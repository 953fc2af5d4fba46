package client

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
	"golang.org/x/sys/unix"
)

// This file holds the flags immutable and append-only against handles that are open. The MDT checks them at an open and
// for every change that it makes itself, but data does not pass through it, and the kernel knows no flags of a FUSE
// inode.

// flags returns a file's present flags. They are cached under the PERM lock, which whoever changes them calls back;
// without it the MDT is asked.
func (c *Client) flags(ctx context.Context, in *inode) (attr.Flags, error) {
	flags, cached := in.lastFlags()
	if cached {
		return flags, nil
	}
	a, _, err := c.privileges(ctx, in)
	if err != nil {
		return flags, err
	}
	return a.Flags, nil
}

// lastFlags returns the flags that the MDT sent last, and whether a lock still covers them.
func (in *inode) lastFlags() (flags attr.Flags, cached bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.last.Flags, in.caps == capsNone
}

// mappedFlagsWait is how long a mapped write waits for an MDT that is connected but does not reply.
const mappedFlagsWait = time.Second

// mappedFlags is flags for a mapped write, and falls back on the last known ones. The kernel sends mapped pages only
// once, and the return of an OST's lock may wait for them: that must not depend on the MDT.
func (c *Client) mappedFlags(ctx context.Context, in *inode) attr.Flags {
	flags, cached := in.lastFlags()
	if cached || !in.mdt.Connected() {
		return flags
	}
	ctx, cancel := context.WithTimeout(ctx, mappedFlagsWait)
	defer cancel()
	flags, _ = c.flags(ctx, in)
	return flags
}

// mayWrite refuses a write that the file's flags forbid, with an error of kind Perm.
func (h *Handle) mayWrite(ctx context.Context, w *Write) error {
	if w.Mapped {
		if h.c.mappedFlags(ctx, h.in)&attr.FlagsProtecting == 0 {
			return nil
		}
		return status.Perm
	}
	flags, err := h.c.flags(ctx, h.in)
	switch {
	case err != nil:
		return err
	case flags&attr.FlagsProtecting == 0:
		return nil
	case flags&attr.FlagImmutable != 0:
	case w.Append, h.Alone() && w.Offset >= h.in.file.Size(): // Beside other writers only O_APPEND is sure to miss their bytes.
		return nil
	}
	return status.Perm
}

// mayAllocate refuses a mode of fallocate(2) that the file's flags forbid. An append-only file may only have space
// reserved.
func (h *Handle) mayAllocate(ctx context.Context, mode uint32) error {
	flags, err := h.c.flags(ctx, h.in)
	breaksAppendOnly := flags&attr.FlagAppend != 0 && mode&^unix.FALLOC_FL_KEEP_SIZE != 0
	if err == nil && (flags&attr.FlagImmutable != 0 || breaksAppendOnly) {
		return status.Perm
	}
	return err
}

// mayCopyTo refuses a copy into an immutable file, also one of no bytes, before it clears any set-id bit.
func (h *Handle) mayCopyTo(ctx context.Context) error { return h.mayAllocate(ctx, 0) }

// flushMapped writes this mount's mapped pages of a file back before it gets a flag that would refuse them. The MDT
// makes other mounts do the same.
func (c *Client) flushMapped(in *inode, s *Setting) {
	if in == nil || !s.Valid.Has(attr.ValidFlags) || s.Attr.Flags&attr.FlagsProtecting == 0 {
		return
	}
	in.mu.Lock()
	writer := in.writer.counted()
	in.mu.Unlock()
	if k := c.kernel.Load(); k != nil && writer {
		k.DropPages(in.fid, 0, 0)
	}
}
