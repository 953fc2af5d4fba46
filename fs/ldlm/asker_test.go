package ldlm

import (
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"github.com/strakefs/strake/fs/fid"
)

func askerOf(n int) Asker { return NewAsker(uint32(n%7+1), []byte("job"+strconv.Itoa(n))) }

func lockFor(ns *Namespace, by Asker) Handle {
	return ns.Enqueue(0, &Request{Res: InodeRes(fid.Root), Mode: PR, Bits: Lookup, Client: 1, By: by}, new(Effects)).Handle
}

func TestAskerFitsInPadding(t *testing.T) {
	if l, r := unsafe.Sizeof(lock{}), unsafe.Sizeof(FlockRange{}); l > 208 || r > 48 {
		t.Errorf("a lock has %d bytes and a held range %d, want 208 and 48", l, r)
	}
}

func TestAskersOutlastJobsThatComeAndGo(t *testing.T) {
	ns := New(Config{Shards: 1})
	var fx Effects
	file := FlockRes(fid.Root)
	flock := func(client ClientID, op FlockOp, by Asker) {
		ns.Flock(0, &FlockRequest{Res: file, Op: op, Wait: true, By: by, Range: FlockRange{Owner: FlockOwner{Client: client, Class: BSD}}}, &fx)
	}
	long := NewAsker(1, []byte(strings.Repeat("x", 100)))
	lockFor(ns, long)
	flock(1, FlockExclusive, askerOf(1))
	flock(2, FlockExclusive, askerOf(2))
	for n := range 3 * askersMax {
		ns.Cancel(0, 1, []Handle{lockFor(ns, askerOf(10+n))}, &fx)
	}
	if n := len(ns.shards[0].askers.entries); n > 2*sweepAfterMin {
		t.Errorf("%d entries for three locks", n)
	}
	if in, _ := ns.Resource(0, InodeRes(fid.Root)); in.Holders[0].By != long || len(long.Job()) != askerJobMax {
		t.Errorf("holder of the inode: %+v", in.Holders[0].By)
	}
	if in, _ := ns.Resource(0, file); in.Waiters[0].By != askerOf(2) || ns.HeldFlocks(file, 1)[0].By != askerOf(1) {
		t.Errorf("waiter %+v, holder %+v", in.Waiters[0].By, ns.HeldFlocks(file, 1))
	}
	flock(1, FlockUnlock, Asker{})
	if held := ns.HeldFlocks(file, 1); held[0].By != askerOf(2) {
		t.Errorf("after the wait: %+v", held)
	}
}

func TestAskersAreBounded(t *testing.T) {
	ns := New(Config{Shards: 1})
	shown := func(by Asker) Asker {
		in, _ := ns.Lock(1, lockFor(ns, by))
		return in.By
	}
	for n := range askersWithJobMax {
		if got := shown(askerOf(n)); got != askerOf(n) {
			t.Fatalf("asker %d: %+v", n, got)
		}
	}
	for user := range uint32(askersMax - askersWithJobMax) {
		if got := shown(NewAsker(user+1, []byte("late"))); got != (Asker{User: user + 1}) {
			t.Fatalf("want only user %d: %+v", user+1, got)
		}
	}
	if got := shown(Asker{User: 1 << 20}); got != (Asker{}) {
		t.Errorf("from a full table: %+v", got)
	}
}

func TestNewJobsDoNotAllocate(t *testing.T) {
	ns := New(Config{Shards: 1})
	var fx Effects
	r := Request{Res: InodeRes(fid.Root), Mode: PR, Bits: Lookup, Client: 1, By: askerOf(0)}
	handles := make([]Handle, 1)
	allocs := testing.AllocsPerRun(5, func() {
		for range 1000 {
			r.By.User++
			handles[0] = ns.Enqueue(0, &r, &fx).Handle
			ns.Cancel(0, 1, handles, &fx)
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations for 1000 new askers", allocs)
	}
}
