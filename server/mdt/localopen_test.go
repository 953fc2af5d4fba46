package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/nodemap"
)

// TestRegisteredOpenNeedsPermission: a client whose root is squashed gets by a registration no more than by an open.
func TestRegisteredOpenNeedsPermission(t *testing.T) {
	c := newCluster(t, guarded)
	admin := c.client()
	public, private := admin.must(rootFID, "public", reg|0o666), admin.must(rootFID, "private", reg|0o600)
	cl := c.certified(1).client()
	register := func(f fid.FID, handle uint64, flags uint32) error {
		q := &wirepb.OpenAheadRequest{Caller: root.pb(), Flags: flags, Files: []*wirepb.AheadFile{aheadOf(f, handle, 0)}}
		return cl.do(wire.OpRegisterOpens, q, new(wirepb.OpenAheadReply))
	}
	wantKind(t, "root's own file", register(private, 1, posix.ORdonly), status.Access)
	wantKind(t, "for writing", register(public, 1, posix.ORdwr), status.Protocol)
	wantKind(t, "a public file", register(public, 1, posix.ORdonly), status.OK)
	wantKind(t, "with another file's handle", register(private, 1, posix.ORdonly), status.Access)
	got(admin.setattr(root, public, attr.ValidMode, &wirepb.Attr{}, 0))(t)
	wantKind(t, "repeated after a chmod", register(public, 1, posix.ORdonly), status.OK)
	wantKind(t, "anew after a chmod", register(public, 2, posix.ORdonly), status.Access)
	c.wantHandles(1, 0)
	if onPublic, onPrivate := cl.allowed(public), cl.allowed(private); onPublic != permit.Read || onPrivate != 0 {
		t.Errorf("the capabilities have the modes %d and %d", onPublic, onPrivate)
	}
}

// TestNoRegistrationOutsideTheFileset: an open file outside of it must not be opened again, in whatever way.
func TestNoRegistrationOutsideTheFileset(t *testing.T) {
	c := newCluster(t, guarded)
	admin := c.client()
	admin.must(rootFID, "lab", dir|0o777)
	f := admin.must(rootFID, "outside", reg|0o666)
	cl := c.certified(1).client()
	got(cl.open(root, f, posix.OWronly))(t)
	c.policy(nodemap.Policy{Fileset: "/lab"})
	q := &wirepb.OpenAheadRequest{Caller: root.pb(), Files: []*wirepb.AheadFile{aheadOf(f, 1, 0)}}
	wantKind(t, "the registration", cl.do(wire.OpRegisterOpens, q, new(wirepb.OpenAheadReply)), status.Stale)
}
