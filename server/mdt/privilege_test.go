package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

// TestKernelCheckCoversOnlyWhatTheKernelSaw: a name that another client has given to somebody's file meanwhile is not opened or removed on its strength.
func TestKernelCheckCoversOnlyWhatTheKernelSaw(t *testing.T) {
	cl := newCluster(t).client()
	dir := cl.must(rootFID, "tmp", attr.TypeDir|0o1777)
	file := cl.must(dir, "f", attr.TypeFile|0o600)
	var owner attr.Ownership
	checked := func(victim uint64) *wirepb.Caller {
		return &wirepb.Caller{Uid: 4002, Gid: 4002, Claims: uint32(attr.ClaimCaps | attr.ClaimChecked | attr.ClaimACL), Victim: victim, VictimOwner: uint64(owner)}
	}
	_, err := cl.make(who{}, dir, "f", attr.TypeFile|0o600, withOpen(posix.ORdwr|posix.OCreat), func(m *wirepb.CreateRequest) { m.Caller = checked(0) })
	wantKind(t, "a create that finds a file", err, status.Stale)
	unlink := func(victim uint64) error {
		m := &wirepb.UnlinkRequest{Caller: checked(victim), ParentSeq: uint64(dir.Seq), ParentOid: dir.OID, Name: []byte("f")}
		return cl.do(wire.OpUnlink, m, &wirepb.UnlinkReply{})
	}
	wantKind(t, "unlink of another inode than was checked", unlink(file.Ino()+1), status.Stale)
	owner = attr.OwnedBy(4002, 4002)
	wantKind(t, "unlink that was checked with another owner", unlink(file.Ino()), status.Stale)
	owner = attr.OwnedBy(0, 0)
	wantKind(t, "unlink of the one that was checked", unlink(file.Ino()), status.OK)
}
