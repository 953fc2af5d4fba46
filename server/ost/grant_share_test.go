package ost

import (
	"testing"

	"github.com/strakefs/strake/fs/wire/wirepb"
)

func TestIdleGrantsDoNotFillAnOST(t *testing.T) {
	const avail, most = 64 << 30, 1 << 30
	var s space
	clients := make([]grants, 1000)
	for _, want := range []int64{grantFirst, most} {
		for i := range clients {
			if s.giveLocked(&clients[i], want, avail, most) == 0 {
				t.Fatalf("client %d gets nothing of %d", i, want)
			}
		}
	}
	if err := s.takeOf(avail, new(grants), &wirepb.WriteRequest{}, 1<<30); err != nil {
		t.Fatal(err)
	}
	for i := range clients {
		s.drop(&clients[i])
	}
	if n := s.giveLocked(new(grants), most, avail, most); n != most {
		t.Fatalf("a client that is alone gets %d", n)
	}
}
