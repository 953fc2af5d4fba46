package ldlm

import (
	"testing"

	"github.com/strakefs/strake/fs/fid"
)

const (
	leaseHolder ClientID = 1
	leaseRival  ClientID = 2
	leaseBits            = Lookup | Update | Perm
	leasedFiles          = 100
)

func leasedFile(n int) fid.FID { return fid.FromIno(1<<20 + uint64(n)) }

// newLease makes a namespace with one lease of leasedFiles members.
func newLease(t *testing.T) (*Namespace, *DirLease) {
	ns := New(Config{Shards: 4})
	lease := ns.GrantDirLease(0, leaseHolder, Asker{}, fid.Root, leaseBits)
	for n := range leasedFiles {
		if !ns.AddMember(lease, leasedFile(n)) {
			t.Fatalf("file %d is refused", n)
		}
	}
	return ns, lease
}

func lockLeased(ns *Namespace, n int, mode Mode, bits Bits, fx *Effects) Outcome {
	return ns.Enqueue(0, &Request{Res: InodeRes(leasedFile(n)), Mode: mode, Bits: bits, Client: leaseRival}, fx).Outcome
}

func wantLeases(t *testing.T, ns *Namespace, leases, files int64) {
	t.Helper()
	if l, f := ns.DirLeases(); l != leases || f != files {
		t.Errorf("%d leases cover %d files, want %d and %d", l, f, leases, files)
	}
}

func TestConflictSplitsOneMember(t *testing.T) {
	ns, lease := newLease(t)
	var fx Effects
	if lockLeased(ns, 0, PR, Update, &fx) != Granted || lockLeased(ns, 1, EX, Xattr, &fx) != Granted || len(fx.List) > 0 {
		t.Fatalf("requests without a conflict have the effects %+v", fx.List)
	}
	if ns.Enqueue(0, &Request{Res: InodeRes(leasedFile(2)), Mode: EX, Bits: Update, Client: leaseRival, Flags: NoWait}, &fx).Outcome != Denied {
		t.Fatal("a conflicting request that may not wait is not denied")
	}
	wantLeases(t, ns, 1, leasedFiles)

	if lockLeased(ns, 2, EX, Update, &fx) == Granted || len(fx.List) != 1 {
		t.Fatalf("a conflict has the effects %+v, want one recall", fx.List)
	}
	recall := fx.List[0]
	if recall.Res != InodeRes(leasedFile(2)) || recall.Data != (Split{Lease: lease.Handle, Bits: leaseBits}) {
		t.Errorf("the recall is %+v", recall)
	}
	wantLeases(t, ns, 1, leasedFiles-1)
	if ns.Covering(leaseHolder, leasedFile(2), leaseBits) != 0 || ns.AddMember(lease, leasedFile(2)) {
		t.Error("a file is covered while another client waits for it")
	}
	if ns.Covering(leaseHolder, leasedFile(3), leaseBits) != lease.Handle {
		t.Error("another file has left the lease")
	}
	ns.Cancel(0, leaseHolder, []Handle{recall.Handle}, &fx)
	if in, _ := ns.Resource(0, recall.Res); len(in.Waiters) > 0 {
		t.Errorf("after the cancel %+v wait", in.Waiters)
	}
}

func TestMembersEndWithTheirLease(t *testing.T) {
	for name, end := range map[string]func(*Namespace, *DirLease){
		"cancel":   func(ns *Namespace, l *DirLease) { ns.Cancel(0, leaseHolder, []Handle{l.Handle}, new(Effects)) },
		"eviction": func(ns *Namespace, _ *DirLease) { ns.Evict(0, leaseHolder, new(Effects)) },
	} {
		t.Run(name, func(t *testing.T) {
			ns, lease := newLease(t)
			end(ns, lease)
			if ns.AddMember(lease, leasedFile(leasedFiles)) {
				t.Error("a lease that has ended takes a member")
			}
			wantLeases(t, ns, 0, 0)
			if lockLeased(ns, 0, EX, leaseBits, new(Effects)) != Granted {
				t.Error("a former member is still locked")
			}
		})
	}
}

func TestMembersFollowTheBitsOfTheirLease(t *testing.T) {
	ns, lease := newLease(t)
	var fx Effects
	ns.Convert(0, &Conversion{Client: leaseHolder, Handle: lease.Handle, Mode: PR, Bits: leaseBits &^ Update}, &fx)
	if lockLeased(ns, 0, EX, Update, &fx) != Granted || ns.Covering(leaseHolder, leasedFile(1), Update) != 0 {
		t.Error("a member keeps a bit that its lease has given up")
	}
	if lockLeased(ns, 1, EX, Lookup, &fx) == Granted {
		t.Error("a member has lost a bit that its lease keeps")
	}
}
