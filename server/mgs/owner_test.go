package mgs_test

import (
	"net"
	"sync"
	"testing"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/mgs"
)

// vouching is a listener whose peers all have one identity.
type vouching struct {
	net.Listener
	id rpc.Identity
}

type vouched struct {
	net.Conn
	id rpc.Identity
}

func (c vouched) Identity() rpc.Identity { return c.id }

func (l vouching) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return vouched{c, l.id}, err
}

func TestOnlyClientsWithRootLookAtOtherNodes(t *testing.T) {
	r := start(t)
	var served sync.WaitGroup
	defer served.Wait()
	s := rpc.NewServer(rpc.ServerOptions{Find: func(string) (rpc.Target, error) { return r.m, nil }})
	defer s.Close(t.Context())
	for name, root := range map[string]bool{"user": false, "admin": true} {
		l, err := r.net.Listen(name)
		if err != nil {
			t.Fatal(err)
		}
		served.Go(func() {
			s.Serve(vouching{l, rpc.Identity{Proof: rpc.Certified, Node: name, ID: 7, Roles: rpc.RoleClient, Root: root}})
		})
		i, err := rpc.NewImport(rpc.ImportOptions{Transport: r.net, Addresses: []string{name}, FSName: "strake", Target: mgs.Name, UUID: [16]byte{1}, Kind: rpc.KindClient})
		if err != nil {
			t.Fatal(err)
		}
		defer i.Close(t.Context())
		if err := i.Connect(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, q := range []*rpc.Request{
			{Op: wire.OpGather, Body: &wirepb.GatherRequest{Fsname: []byte("strake")}, Reply: new(wirepb.GatherReply)},
			{Op: wire.OpAsk, Body: &wirepb.AskRequest{Fsname: []byte("strake"), Name: []byte("another")}},
		} {
			if err := i.Do(t.Context(), q); (status.Of(err) == status.Access) == root {
				t.Errorf("%v of %s: %v", q.Op, name, err)
			}
		}
	}
}
