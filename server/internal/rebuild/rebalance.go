package rebuild

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

const (
	// tolerance is the part of their fill by which two OSTs may differ and count as even.
	tolerance = 0.03
	// rebalanceRounds bounds the scans of a rebalance. Pools and domains can make one move possible only after others.
	rebalanceRounds = 3
	// destroyTime bounds the wait for OSTs to destroy the objects of removed files, which would count as used.
	destroyTime = 3 * time.Second
)

// usage is the bytes of an OST's objects, and its size. Free space would say nothing about OSTs that share a disk.
type usage struct{ used, capacity float64 }

// balance is the usage of the OSTs that take part in a rebalance, as it will be after the moves that are queued.
type balance map[layout.OSTIndex]usage

func (b balance) fill(ost layout.OSTIndex, more float64) float64 {
	return (b[ost].used + more) / b[ost].capacity
}

func (b balance) mean(osts []layout.OSTIndex) float64 {
	var sum usage
	for _, ost := range osts {
		sum.used = sum.used + b[ost].used
		sum.capacity = sum.capacity + b[ost].capacity
	}
	return sum.used / sum.capacity
}

// destination returns the emptiest of places, if moving so many bytes there makes the OSTs more even.
func (b balance) destination(from layout.OSTIndex, places []layout.OSTIndex, bytes float64) (to layout.OSTIndex, ok bool) {
	places = slices.DeleteFunc(slices.Clone(places), func(ost layout.OSTIndex) bool { return b[ost].capacity == 0 })
	if len(places) == 0 || b[from].capacity == 0 || bytes == 0 {
		return 0, false
	}
	to = slices.MinFunc(places, func(x, y layout.OSTIndex) int { return cmp.Compare(b.fill(x, bytes/2), b.fill(y, bytes/2)) })
	mean := b.mean(append(places, from))
	return to, b.fill(from, 0) > mean && b.fill(from, -bytes/2)-b.fill(to, bytes/2) > tolerance*mean
}

// sources returns the OSTs from which destination may allow a move: those that are not even with the emptiest.
func (b balance) sources() (osts []layout.OSTIndex) {
	least := math.Inf(1)
	for ost, u := range b {
		if u.capacity > 0 {
			least = min(least, b.fill(ost, 0))
		}
	}
	for ost, u := range b {
		if u.capacity > 0 && b.fill(ost, 0)-least > tolerance*least {
			osts = append(osts, ost)
		}
	}
	return osts
}

func (b balance) shift(from, to layout.OSTIndex, bytes float64) {
	source, target := b[from], b[to]
	b[from] = usage{source.used - bytes, source.capacity}
	b[to] = usage{target.used + bytes, target.capacity}
}

// excess is the bytes that have to move if nothing restricts them.
func (b balance) excess() (bytes float64) {
	mean := b.mean(slices.Collect(maps.Keys(b)))
	for _, u := range b {
		bytes += max(u.used-mean*u.capacity, 0)
	}
	return bytes
}

// measure returns the usage of the OSTs that are up and active.
func (bl *balancer) measure(ctx context.Context, disks map[layout.OSTIndex]uint64) balance {
	ctx, cancel := context.WithTimeout(ctx, destroyTime)
	defer cancel()
	_ = bl.objects.CatchUp(ctx) // Without it the result is less even.
	v, used := bl.survey()
	b, shares := balance{}, map[uint64]uint64{}
	for ost, bytes := range used {
		var space wirepb.StatfsReply
		if l := bl.osts.link(ost); v.osts[ost].ready && l.Status().Active &&
			l.do(&rpc.Request{Op: wire.OpStatfs, Reply: &space}) == nil {
			b[ost] = usage{float64(bytes), float64(space.TotalBytes)}
			shares[disks[ost]] = min(cmp.Or(shares[disks[ost]], space.TotalBytes), space.TotalBytes)
		}
	}
	for ost, u := range b { // OSTs on one disk have equal shares of it, but take a while to learn of a new one.
		if disks[ost] != 0 {
			b[ost] = usage{u.used, float64(shares[disks[ost]])}
		}
	}
	return b
}

// awaitLeftovers waits until the unfinished copies of interrupted moves, as before a restart, have left their layouts.
// Such a copy counts as used space on its OST, and bars that OST for its file.
func (bl *balancer) awaitLeftovers(ctx context.Context) error {
	return eachQueued(ctx, bl.files, func(f fid.FID) {
		file, err := bl.files.File(f)
		if err != nil || file.Layout.Degraded() { // A rebalance leaves such a file alone.
			return
		}
		if (situation{view: bl.osts.view.Load(), file: file}).plan().needs[stepTidy] {
			// Without departures, only ctx can fail it.
			_ = bl.queue.move(ctx, f, &moveCommand{progress: new(progress), done: make(chan struct{})})
		}
	})
}

// rebalance implements Healer.Rebalance.
func (bl *balancer) rebalance(ctx context.Context, disks map[layout.OSTIndex]uint64) (_ Moved, err error) {
	if err := bl.osts.awaitRecovery(ctx); err != nil {
		return Moved{}, err
	}
	c := bl.newCampaign("")
	if _, err := bl.osts.awaitOSTs(ctx, func(layout.OSTIndex) bool { return true }); err != nil { // as after a failover
		return c.end(), err
	}
	if err := bl.awaitLeftovers(ctx); err != nil {
		return c.end(), err
	}
	b := bl.measure(ctx, disks)
	c.progress.add(0, int64(b.excess()))
	for range rebalanceRounds {
		before := c.moved.Files
		c.moved.Left = 0
		c.moved.Why = nil
		err = bl.files.ScanOSTs(ctx, b.sources(), func(file *heal.File) bool {
			if !file.Layout.Degraded() {
				c.balanceFile(ctx, b, file)
			}
			return true
		})
		_ = c.commands.Wait()
		if err != nil || c.moved.Files == before {
			break
		}
	}
	return c.end(), cmp.Or(err, ctx.Err())
}

// balanceFile queues the moves of a file's objects that improve b, which c.mu guards. At most one copy of a stripe moves.
func (c *campaign) balanceFile(ctx context.Context, b balance, file *heal.File) {
	type slot struct {
		component uint32
		mirror    uint16
		ost       layout.OSTIndex
	}
	taken := map[slot]bool{} // A second stripe of a mirror on one OST would cost the file bandwidth.
	for s := range stripesAndShardsOf(&file.Layout) {
		for _, o := range s.copies {
			taken[slot{s.component.ID, o.Mirror, o.OST}] = true
		}
	}
	v := c.balancer.osts.view.Load()
	moves := departures{}
	sizes := map[layout.Stripe]uint64{}
	total := uint64(0)
	for s := range stripesAndShardsOf(&file.Layout) {
		sources := v.sources(s)
		c.mu.Lock()
		slices.SortFunc(sources, func(x, y layout.Copy) int { return cmp.Compare(b.fill(y.OST, 0), b.fill(x.OST, 0)) })
		c.mu.Unlock()
		for _, o := range sources {
			m := s.mirrors[slices.IndexFunc(s.mirrors, func(m layout.Mirror) bool { return m.ID == o.Mirror })]
			places := slices.DeleteFunc(v.places(s, m), func(ost layout.OSTIndex) bool {
				return taken[slot{s.component.ID, m.ID, ost}]
			})
			if to, bytes := c.place(b, file, o, places); bytes > 0 {
				moves[o.Stripe] = []layout.OSTIndex{to}
				sizes[o.Stripe] = bytes
				total = total + bytes
				taken[slot{s.component.ID, m.ID, to}] = true
				break
			}
		}
	}
	if total == 0 {
		return
	}
	c.progress.add(1, 0)
	c.start(ctx, file.FID, moves, total, func() {
		for object, to := range moves {
			b.shift(to[0], object.OST, float64(sizes[object]))
		}
	})
}

// place finds a better OST for an object and enters the move into b. bytes is 0 if the object stays.
func (c *campaign) place(
	b balance, file *heal.File, o layout.Copy, places []layout.OSTIndex,
) (to layout.OSTIndex, bytes uint64) {
	c.mu.Lock()
	_, worthAsking := b.destination(o.OST, places, 1)
	c.mu.Unlock()
	if !worthAsking {
		return 0, 0
	}
	p := c.balancer.copier.newPass(passVerify, file, []layout.Copy{o})
	state, err := p.members[0].heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STAT})
	if err != nil {
		return 0, 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	bytes = state.Blocks * 512
	to, better := b.destination(o.OST, places, float64(bytes))
	if !better {
		return 0, 0
	}
	b.shift(o.OST, to, float64(bytes))
	return to, bytes
}
