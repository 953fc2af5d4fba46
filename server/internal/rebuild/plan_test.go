package rebuild

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
)

// situationOf makes a file of one stripe. osts has a word for each OST: its domain, and states after colons. copies has one for each copy, the
// primary first: OST, mirror, and state (i, f, s or y for Syncing).
func situationOf(osts string, mirrors int, copies, flags string) situation {
	now := time.Now()
	x := situation{view: &view{osts: map[layout.OSTIndex]ostState{}}, file: &heal.File{Layout: layout.Plain(1, 1<<20), Since: now}, departures: departures{}}
	for i, word := range strings.Fields(osts) {
		is := func(state string) bool { return strings.Contains(word, ":"+state) }
		o := ostState{Location: osp.Location{Domain: word[:1]}, overdue: is("dead"), away: is("dead") || is("down"), full: is("full")}
		o.longAway = o.away
		o.away = o.away || is("reconnecting")
		o.up, o.ready, o.open = !o.away, !o.away && !is("old"), !o.full && !is("off") && !is("drain")
		if is("evicted") || is("restarted") {
			o.calm = now.Add(time.Second)
		}
		if is("young") {
			o.started = now.Add(-time.Minute)
		}
		if is("restarted") {
			o.started = o.calm
		}
		if x.osts[layout.OSTIndex(i)] = o; is("drain") {
			x.departures[layout.Stripe{OST: layout.OSTIndex(i)}] = nil
		}
		if is("pool") {
			x.pools = map[string][]layout.OSTIndex{"p": {layout.OSTIndex(i)}}
		}
	}
	c := &x.file.Layout.Components[0]
	for _, w := range strings.Fields(copies) {
		c.Copies = append(c.Copies, layout.Copy{
			Stripe: layout.Stripe{OST: layout.OSTIndex(w[0] - '0')}, Mirror: uint16(w[1] - '0'), State: layout.CopyState(strings.IndexByte("ifsy", w[2])),
		})
	}
	if c.Pool, c.Stripes, c.Mirrors = "p", []layout.Stripe{c.Copies[0].Stripe}, layout.NewMirrors(mirrors); mirrors == 0 {
		c.Copies = nil
	}
	x.file.Layout.Unsettled, x.file.Compare, x.damaged = strings.Contains(flags, "unsettled"), strings.Contains(flags, "doubt"), strings.Contains(flags, "damaged")
	x.file.Adopted, x.file.Restored = strings.Contains(flags, "adopted"), strings.Contains(flags, "restored")
	return x
}

func describePlan(x situation) string {
	var words []string
	p := x.plan()
	for s := range stepCount {
		if p.needs[s] {
			words = append(words, s.String())
		}
	}
	for _, t := range p.transfers {
		if len(t.places) > 0 {
			words = append(words, fmt.Sprint(t.target.Mirror, " to ", t.places))
		} else {
			words = append(words, fmt.Sprint(t.target.Mirror, " at ", t.target.OST))
		}
	}
	if l := &x.file.Layout; x.tidy(l) {
		for c := range l.Objects {
			words = append(words, fmt.Sprintf("%d%d%c", c.OST, c.Mirror, "ifsy"[c.State]))
		}
		words = append(words, fmt.Sprint("primary ", l.Components[0].Stripes[0].OST))
	}
	return strings.Join(words, " ")
}

func TestPlan(t *testing.T) {
	for _, c := range []struct {
		name, osts          string
		mirrors             int
		copies, flags, want string
	}{
		{"healthy", "a b c", 2, "01i 12i", "", ""},
		{"damaged", "a b", 2, "01i 12i", "damaged", "repair"},
		{"damaged without mirrors", "a b", 0, "01i", "damaged", ""},
		{"written", "a b", 2, "01i 12i", "unsettled", "settle"},
		{"evicted at the MDT", "a b", 2, "01i 12i", "unsettled doubt", "compare"},
		{"evicted at an OST", "a b:evicted", 2, "01i 12i", "unsettled", "compare"},
		{"evicted elsewhere", "a b c:evicted", 2, "01i 12i", "unsettled", "settle"},
		{"primary restarted", "a:restarted b", 2, "01i 12i", "unsettled", "tidy 01i 12i primary 1"},
		{"a writer's death leaves the primary", "a:young b", 2, "01i 12i", "unsettled doubt", "compare"},
		{"primary restarted with the MDT", "a:young b", 2, "01i 12i", "unsettled doubt adopted", "tidy 01i 12i primary 1"},
		{"restored", "a b", 2, "01i 12s", "unsettled doubt restored", "tidy"},
		{"restored, and a copy is down", "a b:down", 2, "01i 12s", "unsettled doubt restored", ""},
		{"restored, and a copy is lost", "a b:dead", 2, "01i 12s", "unsettled doubt restored", "tidy"},
		{"both restarted", "a:restarted b:restarted", 2, "01i 12i", "unsettled", "compare"},
		{"primary down", "a:down b", 2, "01i 12i", "unsettled", "tidy 01i 12i primary 1"},
		{"no settling while a copy is down", "a b:down c", 2, "01i 12i", "unsettled", ""},
		{"failed", "a b", 2, "01i 12f", "unsettled", "tidy 01i 12s primary 0"},
		{"stale and down", "a b:down c", 2, "01i 12s", "unsettled", "settle"},
		{"stale and back", "a b c", 2, "01i 12s", "", "copy 2 at 1"},
		{"stale and full", "a b:full b", 2, "01i 12s", "", "copy 2 to [2]"},
		{"stale and full without a place", "a b:full", 2, "01i 12s", "", ""},
		{"stale and deactivated", "a b:off c", 2, "01i 12s", "", "copy 2 to [2]"},
		{"stale and deactivated without a place", "a b:off", 2, "01i 12s", "", "copy 2 at 1"},
		{"dead", "a b:dead a b c:old c:full", 2, "01i 12i", "", "copy 2 to [3]"},
		{"dead without a place", "a b:dead a", 2, "01i 12i", "", ""},
		{"a stale copy is no source", "a:dead b c", 2, "01i 12s", "", ""},
		{"rebuild goes on", "a b:dead c", 2, "01i 12i 22y", "", "copy 2 at 2"},
		{"back during the rebuild", "a b c", 2, "01i 12i 22y", "", "tidy 01i 12i primary 0"},
		{"replacement down", "a b:dead c:down d", 2, "01i 12i 22y", "", "tidy 01i 12i primary 0"},
		{"replacement reconnecting", "a b:dead c:reconnecting d", 2, "01i 12i 22y", "", ""},
		{"at most four copies", "a b:dead c:dead d e", 3, "01i 12i 23i 32y", "", "copy 2 at 3"},
		{"pool", "a b c:pool", 2, "01i", "", "copy 2 to [2]"},
		{"one domain", "a a b", 2, "01i 12i", "", "copy 2 to [2]"},
		{"drain", "a:drain a b", 0, "01i", "", "copy 1 to [1 2]"},
		{"drain of an OST that is down", "a:drain:down b c", 2, "01i 12i", "", "copy 1 to [2]"},
		{"drain of a stale copy", "a b:drain:down", 2, "01i 12s", "", "tidy 01i primary 0"},
		{"a missing copy before a move", "a:drain b c", 2, "01i", "", "copy 2 to [1 2]"},
		{"move without an order", "a b", 1, "01i 11y", "", "tidy 01i primary 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := describePlan(situationOf(c.osts, c.mirrors, c.copies, c.flags)); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// A client that was evicted at the source may have written the other copy alone. It must not give the source up once a new copy lacks that write.
func TestCopyOfDoubtedSourceKeepsIt(t *testing.T) {
	x := situationOf("a:evicted b c", 3, "01i 12i 23y", "unsettled")
	l := &x.file.Layout
	l.Gen = 9
	x.complete(layout.Stripe{}, l.Components[0].Copies[2])
	if l.Degraded() || l.Fail(layout.Stripe{}, 8) {
		t.Errorf("%+v", l.Components[0].Copies)
	}
}

func TestChooseLane(t *testing.T) {
	now := time.Now()
	later := backoff{until: now.Add(time.Minute)}
	damaged := codedSituationOf("a b c", "0 1 2")
	damaged.damaged = true
	awaited := damaged
	awaited.coding.thaw = []uint32{1}
	for name, c := range map[string]struct {
		x    situation
		job  job
		want lane
	}{
		"one copy left":            {situationOf("a b c", 3, "01i", ""), job{}, laneLastCopy},
		"two copies left":          {situationOf("a b c", 3, "01i 12i", ""), job{}, laneRebuild},
		"a repair":                 {damaged, job{}, laneRepair},
		"a repair before a thaw":   {awaited, job{}, laneThaw},
		"a move":                   {situationOf("a:drain b", 0, "01i", ""), job{}, laneMove},
		"a copy that fails again":  {situationOf("a b", 2, "01i 12s", "unsettled"), job{relapse: later}, laneNone},
		"a repair that is stuck":   {situationOf("a b", 2, "01i", "damaged"), job{retry: [stepCount]backoff{stepRepair: later}}, laneLastCopy},
		"a writer may report soon": {situationOf("a b:evicted", 2, "01i 12i", "unsettled"), job{}, laneNone},
	} {
		c.x.file.Writers = true
		if got, due := c.job.choose(c.x, c.x.plan(), now); got != c.want || got == laneNone && due.IsZero() {
			t.Errorf("%s: lane %d or at %v, want lane %d", name, got, due, c.want)
		}
	}
}

func TestDiff(t *testing.T) {
	// A block is a letter, 0 for zeros, . for a hole or ! for damage. + marks a Syncing copy.
	for copies, want := range map[string][]fix{
		"ab0 ab.": nil,
		"ab0 +":   {{0, 1, 0, 3, false, false}},
		"a.c xyc": {{0, 1, 0, 1, false, false}, {0, 1, 1, 2, true, false}},
		"!b a!":   {{1, 0, 0, 1, false, true}, {0, 1, 1, 2, false, true}},
		"! a b":   {{1, 0, 0, 1, false, true}, {1, 2, 0, 1, false, false}},
		"! +a":    {{noSource, 0, 0, 1, false, true}, {noSource, 1, 0, 1, false, false}},
	} {
		var list []blockMap
		for _, word := range strings.Fields(copies) {
			var m blockMap
			word, m.syncing = strings.CutPrefix(word, "+")
			for _, b := range word {
				kind, known := map[rune]byte{'.': wire.BlockHole, '!': wire.BlockDamaged}[b]
				if !known {
					kind = wire.BlockData
				}
				m.kinds, m.digests = append(m.kinds, kind), append(m.digests, uint64(max(b-'0', 0)))
			}
			list = append(list, m)
		}
		if got := diff(list); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", copies, got, want)
		}
	}
}

func TestBalanceGoesByCapacity(t *testing.T) {
	b := balance{0: {400, 1000}, 1: {0, 3000}}
	for to, ok := b.destination(0, []layout.OSTIndex{1}, 10); ok; to, ok = b.destination(0, []layout.OSTIndex{1}, 10) {
		b.shift(0, to, 10)
	}
	if _, ok := (balance{0: {10, 100}, 1: {0, 100}}).destination(0, []layout.OSTIndex{1}, 10); ok || b[0].used != 100 {
		t.Errorf("%v; a single object moves to and fro: %v", b, ok)
	}
}

func TestCensusDoesNotAllocate(t *testing.T) {
	x, plain := situationOf("a b:down a", 2, "01i 12i", ""), situationOf("a", 0, "01i", "")
	c := newFileCounts(x.view)
	c.Change(nil, &x.file.Layout, 1)
	n := testing.AllocsPerRun(10, func() {
		c.Change(&x.file.Layout, &plain.file.Layout, 1)
		c.Change(&plain.file.Layout, &x.file.Layout, 1)
	})
	if n > 0 || c.degraded != 1 || c.unplaced != 1 || c.byCopies != [4]int64{1: 1} {
		t.Errorf("%v allocations; %+v", n, c)
	}
}

func TestCensusTellsAFullOSTFromAMissingDomain(t *testing.T) {
	for osts, want := range map[string]int64{"a b:down c:full": 1, "a b:down a:full": 0} {
		x := situationOf(osts, 2, "01i 12i", "")
		c := newFileCounts(x.view)
		if c.Change(nil, &x.file.Layout, 1); c.unplaced != 1 || c.noSpace != want {
			t.Errorf("%s: %d unplaced, %d for lack of room", osts, c.unplaced, c.noSpace)
		}
	}
}

// A census of shapes, in which the stripes have another order and no objects, must equal that of the layouts.
func TestCensusOfShapesIsThatOfLayouts(t *testing.T) {
	const seed = 37
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, seed))
	v := situationOf("a b:down a c:dead d:full b e:off", 0, "01i", "").view
	v.pools = map[string][]layout.OSTIndex{"small": {0, 1}}
	ofLayouts, ofShapes := newFileCounts(v), newFileCounts(v)
	var shaper record.Shaper
	var decoded layout.Layout
	for range 1000 {
		l := randomLayout(random, len(v.osts))
		shape := shaper.Of(l)
		key := record.KeyOfShape(shape)
		files, err := record.DecodeShape(key[:], record.AppendShapeValue(nil, 2, shape), &decoded)
		if err != nil {
			t.Fatal(err)
		}
		ofShapes.Change(nil, &decoded, files)
		ofLayouts.Change(nil, l, 1)
		ofLayouts.Change(nil, l, 1)
	}
	if !reflect.DeepEqual(ofLayouts, ofShapes) || ofShapes.noSpace == 0 || ofShapes.unplaced == ofShapes.degraded || len(ofShapes.crowded) == 0 {
		t.Errorf("of layouts: %+v\nof shapes:  %+v", ofLayouts, ofShapes)
	}
}

func randomLayout(random *rand.Rand, osts int) *layout.Layout {
	l := &layout.Layout{Unsettled: random.IntN(4) == 0, Components: make([]layout.Component, 1+random.IntN(2))}
	pools := []string{"", "", "small"}
	for i := range l.Components {
		c := &l.Components[i]
		c.Pool = pools[random.IntN(len(pools))]
		c.Mirrors = layout.NewMirrors(random.IntN(layout.MaxMirrors + 1))
		for k := range c.Mirrors {
			c.Mirrors[k].Pool = pools[random.IntN(len(pools))]
		}
		for stripe := range layout.StripeIndex(1 + random.IntN(3)) {
			places := random.Perm(osts)
			c.Stripes = append(c.Stripes, layout.Stripe{OST: layout.OSTIndex(places[0])})
			for k, m := range c.Mirrors {
				o := layout.Copy{Stripe: layout.Stripe{OST: layout.OSTIndex(places[k])}, Index: stripe, Mirror: m.ID}
				if k > 0 && random.IntN(3) == 0 {
					o.State = layout.CopyState(random.IntN(int(layout.Syncing) + 1))
				}
				c.Copies = append(c.Copies, o)
			}
		}
		c.Arrange()
	}
	return l
}

func TestBalanceNamesTheOSTsThatMayGive(t *testing.T) {
	for name, k := range map[string]struct {
		balance balance
		want    []layout.OSTIndex
	}{
		"even":          {balance{0: {500, 1000}, 1: {1010, 2000}}, nil},
		"a new OST":     {balance{0: {500, 1000}, 1: {10, 1000}, 2: {0, 1000}}, []layout.OSTIndex{0, 1}},
		"no known size": {balance{0: {500, 1000}, 1: {0, 0}}, nil},
	} {
		if got := slices.Sorted(slices.Values(k.balance.sources())); !slices.Equal(got, k.want) {
			t.Errorf("%s: %v, want %v", name, got, k.want)
		}
	}
}
