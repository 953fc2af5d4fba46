package osp_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

// roomyOST has room, and never runs out of objects.
type roomyOST struct{ lost atomic.Bool }

func (*roomyOST) Do(_ context.Context, r *rpc.Request) error {
	switch reply := r.Reply.(type) {
	case *wirepb.StatfsReply:
		reply.TotalBytes, reply.AvailBytes, reply.FreeInodes = 1<<40, 1<<40, 1<<30
	case *wirepb.PrecreateReply:
		reply.Last = r.Body.(*wirepb.PrecreateRequest).Upto
	}
	return nil
}

func (o *roomyOST) State() rpc.State {
	if o.lost.Load() {
		return rpc.StateDisconn
	}
	return rpc.StateFull
}
func (*roomyOST) LastCommitted() wire.Transno { return 0 }
func (*roomyOST) Instance() uint64            { return 1 }
func (*roomyOST) SetAddresses([]string)       {}
func (*roomyOST) Close(context.Context) error { return nil }

// inDomains has an OST for each letter, which names its failure domain. One in the domain o is too old for mirrors.
func inDomains(t *testing.T, domains string) (*cluster, []roomyOST) {
	osts, connected := make([]roomyOST, len(domains)), []func(){}
	c := &cluster{t: t, disk: memdev.NewDisk(), env: env.New(), osts: make([]*oss, len(domains))}
	c.o = osp.Options{CreateCount: 10000, WaitLimit: time.Hour, Connect: func(i layout.OSTIndex, _ []string, ev osp.Events) (osp.Remote, error) {
		reply := &wirepb.ConnectReply{Instance: 1}
		if domains[i] != 'o' {
			reply.Features = uint64(wire.FeatureMirror)
		}
		connected = append(connected, func() { ev.Connected(reply) })
		return &osts[i], nil
	}}
	c.replays = func() {
		for i, connect := range connected {
			c.set.SetLocation(layout.OSTIndex(i), osp.Location{Domain: domains[i : i+1]})
			connect()
		}
	}
	c.startMDT()
	t.Cleanup(c.stopMDT)
	eventually(t, "space", func() bool { return c.set.Statfs().TotalBytes == uint64(len(osts))<<40 })
	return c, osts
}

func withMirrors(stripes uint32, mirrors int) layout.Layout {
	l := layout.Plain(stripes, 1<<20)
	l.Components[0].Mirrors = layout.NewMirrors(mirrors)
	return l
}

func TestPlacementOfCopies(t *testing.T) {
	const files = 12
	for name, tc := range map[string]struct {
		domains         string
		stripes         uint32
		mirrors, copies int
		edit            func(*layout.Component)
		// primaries and objects are by OST, for all files; nil where chance has a say.
		primaries, objects []int
	}{
		"one stripe":      {"aabbcc", 1, 3, 3, nil, []int{2, 2, 2, 2, 2, 2}, nil},
		"half the OSTs":   {"aabb", 2, 2, 2, nil, []int{6, 6, 6, 6}, []int{12, 12, 12, 12}},
		"all OSTs":        {"abc", layout.CountAll, 2, 2, nil, []int{12, 12, 12}, []int{24, 24, 24}},
		"too few domains": {"aab", 1, 3, 2, nil, []int{4, 4, 4}, nil},
		"one domain":      {"aa", 2, 2, 1, nil, nil, []int{12, 12}},
		"an old OST":      {"aob", layout.CountAll, 2, 2, nil, nil, []int{24, 0, 24}},
		"overstriped":     {"ab", 6, 2, 2, func(c *layout.Component) { c.Pattern |= layout.Overstriped }, nil, []int{72, 72}},
		"first OST named": {"aab", 1, 2, 2, func(c *layout.Component) { c.StripeOffset = 1 }, []int{0, 12, 0}, []int{0, 12, 12}},
		"OSTs named":      {"abc", 2, 2, 2, func(c *layout.Component) { c.Wanted = []layout.OSTIndex{2, 0} }, []int{12, 0, 12}, nil},
		"first in a pool": {"aab", 1, 2, 2, func(c *layout.Component) { c.Mirrors[0].Pool = "p" }, []int{12, 0, 0}, []int{12, 0, 12}},
		"last in a pool":  {"aabc", 1, 3, 3, func(c *layout.Component) { c.Mirrors[2].Pool = "p" }, []int{0, 0, 6, 6}, []int{12, 0, 12, 12}},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := inDomains(t, tc.domains)
			c.set.SetPools([]layout.Pool{{Name: "p", OSTs: []layout.OSTIndex{0}}})
			template := withMirrors(tc.stripes, tc.mirrors)
			if tc.edit != nil {
				tc.edit(&template.Components[0])
			}
			primaries, objects := make([]int, len(tc.domains)), make([]int, len(tc.domains))
			for range files {
				l := c.create(template)
				for s, primary := range l.Components[0].Stripes {
					primaries[primary.OST]++
					copies, domains := l.Components[0].CopiesOf(layout.StripeIndex(s)), map[byte]bool{}
					for _, o := range copies {
						objects[o.OST]++
						domains[tc.domains[o.OST]] = true
					}
					if len(copies) != tc.copies || len(domains) != tc.copies || !l.Unsettled || l.Components[0].Pool != "" {
						t.Fatalf("stripe %d of %+v", s, l)
					}
				}
			}
			if tc.primaries != nil && !slices.Equal(primaries, tc.primaries) || tc.objects != nil && !slices.Equal(objects, tc.objects) {
				t.Errorf("primaries %v, want %v; objects %v, want %v", primaries, tc.primaries, objects, tc.objects)
			}
			if events := c.o.Stats.Events(0); len(events) != tc.mirrors-tc.copies {
				t.Errorf("events: %+v", events)
			}
		})
	}
}

func TestMirroredFilesDoNotWaitForALostOST(t *testing.T) {
	c, osts := inDomains(t, "ab")
	c.set.SetPools([]layout.Pool{{Name: "p", OSTs: []layout.OSTIndex{0}}})
	osts[0].lost.Store(true)
	wide, named, pooled := withMirrors(2, 2), withMirrors(1, 2), withMirrors(1, 2)
	named.Components[0].StripeOffset, pooled.Components[0].Mirrors[0].Pool = 0, "p"
	for name, l := range map[string]layout.Layout{"wide": wide, "named": named, "pooled": pooled} {
		a, err := c.set.TryInstantiate(t.Context(), &l, 1, fid.Root)
		if err != nil || len(a.Stripes()) != 1 || a.Stripes()[0].OST != 1 {
			t.Errorf("%s: %+v, %v", name, a, err)
		}
		a.Release()
	}
}

func TestReserve(t *testing.T) {
	c, osts := inDomains(t, "aabcod")
	osts[5].lost.Store(true)
	type list = []layout.OSTIndex
	for name, tc := range map[string]struct {
		wish osp.CopyWish
		want int
	}{
		"another domain":       {osp.CopyWish{Apart: list{0, 2}}, 3},
		"beside one that goes": {osp.CopyWish{Apart: list{2, 3}, Avoid: list{0}}, 1},
		"a given OST":          {osp.CopyWish{Only: list{2}}, 2},
		"given, but too near":  {osp.CopyWish{Apart: list{0}, Only: list{1}}, -1},
		"no domain left":       {osp.CopyWish{Apart: list{1, 2, 3}}, -1},
		"too large":            {osp.CopyWish{Bytes: 1 << 41}, -1},
	} {
		a, err := c.set.Reserve(t.Context(), tc.wish)
		if tc.want < 0 && !errors.Is(err, osp.ErrNoDomain) || tc.want >= 0 && (err != nil || int(a.Stripes()[0].OST) != tc.want) {
			t.Errorf("%s: %+v, %v", name, a, err)
		}
		a.Release()
	}
}

func TestMirroredPlacementDoesNotAllocate(t *testing.T) {
	if poolAllocs > 0 {
		t.Skip("the race detector allocates")
	}
	c, _ := inDomains(t, "abc")
	template, l, tx := withMirrors(2, 2), layout.Layout{}, &store.Tx{}
	n := testing.AllocsPerRun(200, func() {
		a, err := c.set.Allocate(t.Context(), &template, fid.Root)
		if err != nil {
			t.Fatal(err)
		}
		c.env.Reset()
		tx.Reset()
		a.Fill(&l, tx, c.env)
		a.Release()
	})
	if n != 0 {
		t.Errorf("%v allocations", n)
	}
}
