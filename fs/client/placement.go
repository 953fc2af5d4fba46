package client

import (
	"context"
	"slices"
	"syscall"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
)

// placements serves the virtual attributes of that name.
type placements struct{ c *Client }

// get appends a virtual.DirPlacement.
func (p placements) get(ctx context.Context, who *mdc.Caller, f fid.FID, dst []byte) ([]byte, error) {
	var e mdc.Entry
	mdt := p.c.mdts.Of(f)
	if err := mdt.MDC.Getattr(ctx, who, f, &e); err != nil {
		return dst, err
	}
	shards := slices.AppendSeq([]uint32{}, e.Placement.Shards.All)
	return appendJSON(dst, virtual.DirPlacement{MDT: mdt.Index, Shards: shards, Default: e.Placement.Default})
}

// decode reads the value of a change. An older MDT would ignore a placement, so that is refused.
func (p placements) decode(value []byte, v any) error {
	if may := p.c.opts.MayPlace; may == nil || !may() {
		return status.NotSupport
	}
	return decodeStrictly(value, v)
}

func (p placements) setDefault(ctx context.Context, who *mdc.Caller, dir fid.FID, value []byte) error {
	var policy virtual.Policy
	if err := p.decode(value, &policy); err != nil {
		return err
	}
	p.c.meta.Invalidate(dir)
	defer p.c.meta.Changed(dir)
	return p.c.mdts.Of(dir).MDC.SetPlacement(ctx, who, dir, policy)
}

func (p placements) mkdir(ctx context.Context, who *mdc.Caller, parent fid.FID, value []byte) error {
	var q virtual.NewDir
	if err := p.decode(value, &q); err != nil {
		return err
	}
	caller := mdc.Caller{Cred: who.Cred, PID: who.PID, Job: who.Job}
	if who.Identify != nil {
		caller.Cred = who.Identify.Identify(who.PID, who.Cred)
	}
	caller.Uncheck() // The kernel has checked a setxattr.
	// The MDT would let a real entry cover the snapshots. For mkdir(2), the kernel's lookup refuses that.
	if string(q.Name) == fid.SnapshotsName && p.c.Lookup(ctx, &caller, parent, fid.SnapshotsName, new(attr.Attr)) == nil {
		return status.Exist
	}
	caller.Umask = q.Umask
	q.Policy.Depth = 1
	defer p.c.unbelieve(parent) // The kernel knows nothing of the new name.
	what := mdc.Creation{Mode: attr.TypeDir | q.Mode&(0o777|syscall.S_ISVTX), Placement: q.Policy}
	return p.c.Make(ctx, &caller, parent, string(q.Name), &what, new(attr.Attr))
}
