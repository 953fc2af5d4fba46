package osp

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
)

// errNotReady says that OSTs are usable and have no object ready now: wait and choose again.
var errNotReady = errors.New("osp: no objects ready")

// Candidate is one OST as the choice sees it.
type Candidate struct {
	Index layout.OSTIndex
	// Up: it answers. Full: it is short of space or inodes. Deactivated: the administrator took it out.
	Up, Full, Deactivated bool
	// Leaving: it is deactivated to be drained, and a wide layout does not miss it.
	Leaving bool
	// Poor: it works and is to be left alone while others can do: it is degraded or in maintenance, or has not managed to make objects lately.
	Poor bool
	// Ready is how many objects can be had without waiting.
	Ready int
	// AvailBytes is its free space.
	AvailBytes uint64
	// Server tells the servers apart that the OSTs stand on.
	Server int32
	// Load is how much the OST and its server were used lately, beside the others: 0 not at all, about 1 for each of them that was chosen
	// last.
	Load float64

	givenUp bool // see OSP.SetGivenUp

	rank  uint8 // scratch of the choice, as the next
	round int   // how often it was drawn
}

func (c *Candidate) usable() bool { return c.Up && !c.Full && !c.Deactivated }

// reason says why an OST is not usable.
func (c *Candidate) reason() string {
	switch {
	case c.Deactivated:
		return "deactivated"
	case !c.Up:
		return "down"
	case c.Full:
		return "full"
	}
	return "usable"
}

// Policy is what an administrator says of the choice, under the names of the field's parameters.
type Policy struct {
	// ThresholdRR is how far free space may differ, in percent of the emptiest OST's, before objects follow it instead of going round
	// (qos_threshold_rr); from 100 on they always go round.
	ThresholdRR uint32
	// PrioFree is how much free space counts, in percent, where objects follow it; the rest is for keeping off what was used just now
	// (qos_prio_free).
	PrioFree uint32
}

// Wish is what a component's template asks for.
type Wish struct {
	// Count is the number of stripes, layout.CountAll for all usable OSTs, 0 for one.
	Count uint32
	// PerOST is how many stripes may share an OST, 0 for one: overstriping. With layout.CountAll each OST gets that many.
	PerOST uint32
	// Offset is the first OST's index, layout.OffsetAny for none in particular.
	Offset int32
	// Wanted names the OSTs in stripe order; empty leaves them open.
	Wanted []layout.OSTIndex
	// Pool is the pool that the candidates are, for errors; empty for all OSTs.
	Pool string
	// Round holds positions in the candidates, each once, in the order in which they take turns; nil is the candidates' own order.
	Round []int32
	// Turn starts the round: the number of stripes chosen before. Random decides the weighted choice.
	Turn, Random uint64
	Policy       Policy
	// Narrow accepts any number of stripes below Count, if no more OSTs are usable.
	Narrow bool
	// AtMost makes Count a limit: fewer stripes are better than one on an OST that has little space, or is poor.
	AtMost bool
}

// Ranks of usable OSTs, best first, are sums of these: no OST is used while enough of better rank can do.
const (
	rankScant = 1 // little free space, beside the others
	rankPoor  = 2
	ranks     = 4
)

// scantPart is the part of the emptiest OST's free space below which an OST is left out: a share of files that follows free space would still
// send one in some hundreds to an OST that is nearly full.
const scantPart = 10

// choice is one run of Choose.
type choice struct {
	dst     []layout.OSTIndex
	cands   []Candidate
	w       Wish
	usable  [ranks]int // by rank
	total   int        // the sum of usable
	leaving int
}

// Choose appends the OSTs of a new component to dst, in stripe order: all different, and only when these are used up and the wish allows
// it, the same ones again. cands is sorted by index, and used as scratch.
//
// OSTs that have little space beside others, or are poor, are used when the better ones do not suffice. Among equals the OSTs go round while
// free space is even, in the order of w.Round; else they are drawn by free space, less what was used just now. Of a count that is more than what is
// usable, three quarters do, or with w.Narrow one OST; of one that is more than there can be, all. OSTs named by the wish are taken exactly.
//
// The error is of kind NoSpace with the reason of each OST, Invalid for OSTs that do not exist or are named too often, or errNotReady.
func Choose(dst []layout.OSTIndex, cands []Candidate, w Wish) ([]layout.OSTIndex, error) {
	c := choice{dst: dst, cands: cands, w: w}
	var err error
	if len(w.Wanted) > 0 {
		err = c.wanted()
	} else {
		err = c.open()
	}
	if err != nil {
		return dst, err
	}
	return c.dst, nil
}

// open chooses where the wish leaves OSTs open.
func (c *choice) open() error {
	c.survey()
	each, width := int(max(c.w.PerOST, 1)), c.total
	count := min(int(min(max(c.w.Count, 1), layout.MaxStripes)), max(len(c.cands)-c.leaving, 1)*each)
	if c.w.Count == layout.CountAll {
		if good := c.usable[0] + c.usable[rankScant]; good > 0 {
			width = good
		}
		count = min(max(width, 1)*each, layout.MaxStripes)
	}
	if c.total == 0 || !c.w.Narrow && c.total*each < (count*3+3)/4 {
		return c.noSpace(count)
	}
	count = min(count, c.total*each)
	if c.w.AtMost {
		count = min(count, c.preferred())
	}
	if c.w.Offset >= 0 {
		return c.from(count, layout.OSTIndex(c.w.Offset))
	}
	for round := 0; count > 0; round++ {
		n := min(count, width)
		if err := c.once(n, round); err != nil {
			return err
		}
		count -= n
	}
	return nil
}

// preferred is how many usable OSTs a stripe count takes that is only a limit. It leaves out the poor ones, and those with little space unless
// they are the majority: beside one new and large OST, all others have little.
func (c *choice) preferred() int {
	good, scant := c.usable[0], c.usable[rankScant]
	if good >= scant {
		return cmp.Or(good, c.total)
	}
	return good + scant
}

// survey gives every candidate its rank.
func (c *choice) survey() {
	var most uint64
	for i := range c.cands {
		if c.cands[i].usable() {
			most = max(most, c.cands[i].AvailBytes)
		}
	}
	for i := range c.cands {
		o := &c.cands[i]
		o.rank, o.round = ranks, 0
		if o.Leaving {
			c.leaving++
		}
		if !o.usable() {
			continue
		}
		o.rank = 0
		if o.AvailBytes < most/scantPart && c.w.Policy.ThresholdRR < 100 {
			o.rank |= rankScant
		}
		if o.Poor {
			o.rank |= rankPoor
		}
		c.usable[o.rank]++
		c.total++
	}
}

// once adds n different OSTs, each of which has its object for this round and those before it ready.
func (c *choice) once(n, round int) error {
	for rank := uint8(0); n > 0 && rank < ranks; rank++ {
		k, ready := min(n, c.usable[rank]), 0
		if k == 0 {
			continue
		}
		for i := range c.cands {
			if c.fits(&c.cands[i], rank, round) {
				ready++
			}
		}
		switch {
		case ready < k:
			return errNotReady // Soon they are; a worse one would be for ever.
		case c.even(rank):
			c.inTurn(rank, round, k, ready)
		default:
			c.draw(rank, round, k)
		}
		n -= k
	}
	return nil
}

func (c *choice) fits(o *Candidate, rank uint8, round int) bool {
	return o.rank == rank && o.Ready > round
}

// even reports whether the free space of a rank's OSTs differs by no more than the threshold.
func (c *choice) even(rank uint8) bool {
	low, high := ^uint64(0), uint64(0)
	for i := range c.cands {
		if c.cands[i].rank == rank {
			low, high = min(low, c.cands[i].AvailBytes), max(high, c.cands[i].AvailBytes)
		}
	}
	threshold := uint64(c.w.Policy.ThresholdRR)
	return threshold >= 100 || high-low <= high/100*threshold
}

// inTurn adds the next k of ready OSTs in the order of the round.
func (c *choice) inTurn(rank uint8, round, k, ready int) {
	at := firstOf(c.w.Turn, k, ready)
	for sweep := range 2 { // from at on, then from the start
		seen := 0
		for i := range c.cands {
			if c.w.Round != nil {
				i = int(c.w.Round[i])
			}
			o := &c.cands[i]
			if !c.fits(o, rank, round) {
				continue
			}
			if k > 0 && (seen >= at) == (sweep == 0) {
				c.dst = append(c.dst, o.Index)
				k--
			}
			seen++
		}
	}
}

// firstOf is where in a round of n OSTs a file begins that takes k of them, when turn stripes were given out before. Where files of k stripes
// would begin at the same few OSTs for ever, which then had all small files, the start moves on by one with each time round.
func firstOf(turn uint64, k, n int) int {
	a, b := k, n
	for b > 0 {
		a, b = b, a%b
	}
	if a > 1 {
		turn += turn / uint64(n/a*k)
	}
	return int(turn % uint64(n))
}

// draw adds k different OSTs, each with a chance that follows its weight.
// Precondition: that many fit.
func (c *choice) draw(rank uint8, round, k int) {
	for ; k > 0; k-- {
		var total uint64
		for i := range c.cands {
			total += c.weight(&c.cands[i], rank, round)
		}
		c.w.Random = mix(c.w.Random)
		at := c.w.Random % max(total, 1)
		var chosen *Candidate
		for i := range c.cands {
			weight := c.weight(&c.cands[i], rank, round)
			if at < weight {
				chosen = &c.cands[i]
				break
			}
			at -= weight
		}
		chosen.round = round + 1
		c.dst = append(c.dst, chosen.Index)
		for i := range c.cands { // The next stripe is better off on another server.
			if c.cands[i].Server == chosen.Server {
				c.cands[i].Load++
			}
		}
	}
}

// weight is an OST's free space in MiB, less its load's part, at least 1 while it can be drawn; the sum over every OST fits 64 bits.
func (c *choice) weight(o *Candidate, rank uint8, round int) uint64 {
	if !c.fits(o, rank, round) || o.round > round {
		return 0
	}
	free := max(o.AvailBytes>>20, 1)
	spread := 100 - min(c.w.Policy.PrioFree, 100)
	if spread == 0 || o.Load == 0 {
		return free
	}
	left := 1 - o.Load/2*float64(spread)/100
	return max(uint64(float64(free)*max(left, 0)), 1)
}

// mix is the finaliser of splitmix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number generators").
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// wanted takes exactly the OSTs named.
func (c *choice) wanted() error {
	start := len(c.dst)
	for _, index := range c.w.Wanted {
		o := find(c.cands, index)
		switch {
		case o == nil:
			return c.absent(index)
		case !o.usable():
			return status.Errorf(status.NoSpace, "OST%04x is %s", uint32(index), o.reason())
		}
		times := 0
		for _, other := range c.dst[start:] {
			if other == index {
				times++
			}
		}
		switch {
		case times >= int(max(c.w.PerOST, 1)):
			return status.Errorf(status.Invalid, "OST index %d is named %d times", index, times+1)
		case o.Ready <= times:
			return errNotReady
		}
		c.dst = append(c.dst, index)
	}
	return nil
}

// from starts at the OST named and goes on by index.
func (c *choice) from(count int, first layout.OSTIndex) error {
	o := find(c.cands, first)
	switch {
	case o == nil:
		return c.absent(first)
	case !o.usable():
		return status.Errorf(status.NoSpace, "OST%04x is %s", uint32(first), o.reason())
	}
	at := 0
	for c.cands[at].Index != first {
		at++
	}
	for round := 0; count > 0; round++ {
		n := min(count, c.total)
		count -= n
		for i := at; n > 0; i++ {
			o := &c.cands[i%len(c.cands)]
			if !o.usable() {
				continue
			}
			if o.Ready <= round {
				return errNotReady
			}
			c.dst = append(c.dst, o.Index)
			n--
		}
	}
	return nil
}

func find(cands []Candidate, index layout.OSTIndex) *Candidate {
	for i := range cands {
		if cands[i].Index == index {
			return &cands[i]
		}
	}
	return nil
}

func (c *choice) absent(index layout.OSTIndex) error {
	if c.w.Pool != "" {
		return status.Errorf(status.Invalid, "pool %s has no OST with index %d", c.w.Pool, index)
	}
	return status.Errorf(status.Invalid, "there is no OST with index %d", index)
}

func (c *choice) noSpace(count int) error {
	of := ""
	if c.w.Pool != "" {
		of = " in pool " + c.w.Pool
	}
	if len(c.cands) == 0 {
		return status.Errorf(status.NoSpace, "no OST%s has joined the file system", of)
	}
	var b strings.Builder
	for i := range c.cands {
		if !c.cands[i].usable() && b.Len() < 512 {
			fmt.Fprintf(&b, ", OST%04x is %s", uint32(c.cands[i].Index), c.cands[i].reason())
		}
	}
	return status.Errorf(status.NoSpace, "not enough OSTs%s for %d stripes%s", of, count, b.String())
}

// interleave gives the order in which OSTs take turns, as positions in servers, which tells on which server each one stands: those of a
// server are as far apart as can be, so that consecutive files and stripes meet different ones.
func interleave(servers []int32) []int32 {
	count := make(map[int32]int)
	nth := make([]int, len(servers)) // the place among its server's
	for i, s := range servers {
		nth[i] = count[s]
		count[s]++
	}
	order := make([]int32, len(servers))
	for i := range order {
		order[i] = int32(i)
	}
	// The n-th of k stands in the middle of the n-th of k equal parts of the round.
	slices.SortStableFunc(order, func(a, b int32) int {
		return cmp.Compare((2*nth[a]+1)*count[servers[b]], (2*nth[b]+1)*count[servers[a]])
	})
	return order
}
