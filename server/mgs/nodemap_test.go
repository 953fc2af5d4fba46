package mgs

import (
	"testing"

	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/nodemap"
)

func TestOnlyServersGetTheKey(t *testing.T) {
	g := nodemap.NewGuard()
	g.SetKey(permit.Key{1})
	m := &MGS{o: Options{Guard: g}, unpaged: map[*session]struct{}{}}
	for name, c := range map[string]struct {
		roles  rpc.Roles
		kind   uint32
		server bool
	}{
		"OSS": {rpc.RoleOSS, rpc.KindOST, true}, "client": {rpc.RoleClient, rpc.KindClient, false}, "client that lies": {rpc.RoleClient, rpc.KindOST, false},
	} {
		s := &session{m: m, kind: c.kind, member: g.Member(rpc.Identity{Proof: rpc.Certified, Roles: c.roles}, c.kind, [16]byte{})}
		whole, _ := m.unpagedLocked(s)
		for _, v := range []*wirepb.Config{whole, m.pageLocked(s, &wirepb.ConfigRequest{})} {
			if key, err := v.CapabilityKey, s.mayLook(wire.OpAsk); (key != nil) != c.server || (err == nil) != c.server {
				t.Errorf("%s: key %x; asking others: %v", name, key, err)
			}
		}
	}
}
