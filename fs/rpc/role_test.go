package rpc

import (
	"net"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/wire"
)

// TestNobodyIsLeftWithoutAReader: a request that goes out between the last reply and the moment at which its reader lets the role go is read for
// at once, and not when the timer finds that nobody reads.
func TestNobodyIsLeftWithoutAReader(t *testing.T) {
	a, b := net.Pipe()
	defer b.Close()
	l := newLink(a, nil)
	defer l.close(nil)
	l.role = newRole(l, time.Hour)
	defer l.role.end()
	i := &Import{table: newTable(4)}
	f := i.table.flight(0)
	f.op = wire.OpGetattr
	if alone, ok := i.table.begin(f, l, nil, false); !alone || !ok {
		t.Fatal("not alone")
	}
	if l.role.take() {
		t.Fatal("the role was the reader's")
	}
	back := make(chan struct{})
	go func() {
		defer close(back)
		l.role.stepBack(func() bool { return i.table.asked(l) })
	}()
	select {
	case <-back:
	case <-time.After(5 * time.Second):
		t.Error("nobody reads")
		l.role.summon()
		<-back
	}
}
