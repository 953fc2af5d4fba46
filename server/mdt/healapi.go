package mdt

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

// This file has the exported names of healing. Package server/internal/heal does the work, and has the contracts.

// Errors of Healing.
var (
	// ErrGone is returned for a file that does not exist any more.
	ErrGone = heal.ErrGone
	// ErrUnchanged is what the callback of Healing.Change returns when it has nothing to do.
	ErrUnchanged = heal.ErrUnchanged
	// ErrOldClient refuses mirrors to a file that a client without wire.FeatureMirror may have open. Its kind is Busy.
	ErrOldClient = heal.ErrOldClient
)

// Healing is what an MDT offers to a healer of its files' copies.
type Healing struct{ files *heal.Files }

// HealHooks is how the MDT calls the healer: see heal.Hooks. Each may be nil.
type HealHooks struct {
	Wake         func(f fid.FID, urgent bool)
	Repair       func(f fid.FID)
	Mirror       func(ctx context.Context, f fid.FID, request *wirepb.MirrorRequest) (*wirepb.MirrorReply, error)
	Elect        func(ctx context.Context, f fid.FID) error
	CheckRemoval func(ctx context.Context, file *HealFile, rest *layout.Layout) ([]layout.Stripe, error)
}

// HealFile is a regular file at one moment: see heal.File.
type HealFile struct {
	attr.Attr
	Layout                     layout.Layout
	Writers, OldClients        bool
	Compare, Adopted, Restored bool
	Since                      time.Time
	Token                      HealToken
	Spared                     []layout.Stripe

	// read has the private fields.
	read heal.File
}

// HealToken tells what has happened between two looks at a file.
type HealToken heal.Token

func healFileOf(f *heal.File) *HealFile {
	if f == nil {
		return nil
	}
	return &HealFile{
		Attr: f.Attr, Layout: f.Layout, Writers: f.Writers, OldClients: f.OldClients,
		Compare: f.Compare, Adopted: f.Adopted, Restored: f.Restored,
		Since: f.Since, Token: HealToken(f.Token), Spared: f.Spared, read: *f,
	}
}

func (f *HealFile) internal() *heal.File {
	file := f.read
	file.Attr = f.Attr
	file.Layout = f.Layout
	file.Writers = f.Writers
	file.OldClients = f.OldClients
	file.Compare = f.Compare
	file.Adopted = f.Adopted
	file.Restored = f.Restored
	file.Since = f.Since
	file.Token = heal.Token(f.Token)
	file.Spared = f.Spared
	return &file
}

func internalEdit(edit func(*HealFile) error) func(*heal.File) error {
	return func(file *heal.File) error {
		edited := healFileOf(file)
		err := edit(edited)
		*file = *edited.internal()
		return err
	}
}

// Healing returns the MDT's interface for a healer.
func (h *Handler) Healing() *Healing { return &Healing{h.healing} }

// SetHooks replaces the hooks. What happened before is found in the queue.
func (g *Healing) SetHooks(hooks HealHooks) {
	h := heal.Hooks{Wake: hooks.Wake, Repair: hooks.Repair, Mirror: hooks.Mirror, Elect: hooks.Elect}
	if hooks.CheckRemoval != nil {
		h.CheckRemoval = func(ctx context.Context, file *heal.File, rest *layout.Layout) ([]layout.Stripe, error) {
			return hooks.CheckRemoval(ctx, healFileOf(file), rest)
		}
	}
	g.files.SetHooks(h)
}

// Queue returns up to most files of the heal queue that follow after, in order of FID.
func (g *Healing) Queue(after fid.FID, most int) (files []fid.FID, err error) {
	return g.files.Queue(after, most)
}

// File reads a file as it is published, without a lock.
func (g *Healing) File(f fid.FID) (*HealFile, error) {
	file, err := g.files.File(f)
	return healFileOf(file), err
}

// ReadDoM reads from a file's DoM component without a lock. It returns the part of b that it has filled, and where the
// component's data ends.
func (g *Healing) ReadDoM(f fid.FID, b []byte, offset uint64) (read []byte, size uint64, err error) {
	return g.files.ReadDoM(f, b, offset)
}

// Scan calls fn for each file with objects that follows after, in order of FID, until fn returns false.
func (g *Healing) Scan(ctx context.Context, after fid.FID, fn func(*HealFile) bool) error {
	return g.files.Scan(ctx, after, func(file *heal.File) bool { return fn(healFileOf(file)) })
}

// Watch calls fn for each file with objects, and then for each change of a layout until ctx ends.
func (g *Healing) Watch(ctx context.Context, fn func(f fid.FID, was, now *layout.Layout)) error {
	return g.files.Watch(ctx, fn)
}

// Change recalls a file's layout from all clients, has edit change it, and returns the file when that is on disk.
func (g *Healing) Change(
	ctx context.Context, f fid.FID, edit func(*HealFile) error, reserved ...*osp.Allocation,
) (*HealFile, error) {
	file, err := g.files.Change(ctx, f, internalEdit(edit), reserved...)
	return healFileOf(file), err
}

// Reattach is Change for an edit that gives a file objects from the kept ranges.
func (g *Healing) Reattach(ctx context.Context, f fid.FID, written bool, edit func(*HealFile) error) error {
	return g.files.Reattach(ctx, f, written, internalEdit(edit))
}

// Settle marks a file in sync unless something has happened since seen was read, and reports whether it is so now.
func (g *Healing) Settle(ctx context.Context, seen *HealFile) (bool, error) {
	return g.files.Settle(ctx, seen.internal())
}

// Compared says that the copies were made equal by a comparison that began after seen was read, and reports whether
// that has cleared Compare.
func (g *Healing) Compared(ctx context.Context, seen *HealFile) (bool, error) {
	return g.files.Compared(ctx, seen.internal())
}

// Doubt sets Compare of a file with copies, and queues it.
func (g *Healing) Doubt(ctx context.Context, f fid.FID) error { return g.files.Doubt(ctx, f) }

// Copied says that the mover has written so many bytes of a new copy of f, which its OST charges from now on.
func (g *Healing) Copied(f fid.FID, bytes int64) { g.files.Copied(f, bytes) }

// Withdraw takes out of use each object of an outdated OST whose file may have changed since the OST's baseline.
func (g *Healing) Withdraw(ctx context.Context, r osp.Rollback) (stale, refused int64, err error) {
	return g.files.Withdraw(ctx, r)
}
