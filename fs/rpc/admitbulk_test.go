package rpc

import (
	"testing"

	"github.com/strakefs/strake/fs/status"
)

func TestFurtherBulkConnectionsLeaveRoomForFirstOnes(t *testing.T) {
	s := &Server{conns: map[*Conn]struct{}{}}
	s.bounds.conns.Store(100)
	s.bounds.nodeConns.Store(4)
	node := new(account)
	admit := func(target string) error {
		cn := &Conn{account: node}
		s.conns[cn] = struct{}{}
		node.conns++
		return s.admitBulk(cn, exportKey{target: target})
	}
	for range 3 {
		if err := admit("a"); err != nil {
			t.Fatal(err)
		}
	}
	if err := admit("a"); status.Of(err) != status.Busy {
		t.Errorf("a further connection near the limit: %v", err)
	}
	if err := admit("b"); err != nil {
		t.Errorf("the first connection of another export: %v", err)
	}
}
