package osp

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"pgregory.net/rapid"
)

func osts(n int, avail uint64) []Candidate {
	c := make([]Candidate, n)
	for i := range c {
		c[i] = Candidate{Index: layout.OSTIndex(i), Up: true, Ready: 10, AvailBytes: avail}
	}
	return c
}

func TestChoose(t *testing.T) {
	any := layout.OffsetAny
	for _, c := range []struct {
		name   string
		change func([]Candidate)
		wish   Wish
		want   []layout.OSTIndex
		kind   error
	}{
		{"one", nil, Wish{Offset: any}, []layout.OSTIndex{0}, nil},
		{"turn", nil, Wish{Count: 2, Offset: any, Turn: 3}, []layout.OSTIndex{3, 0}, nil},
		{"all", nil, Wish{Count: layout.CountAll, Offset: any}, []layout.OSTIndex{0, 1, 2, 3}, nil},
		{"more than there are", nil, Wish{Count: 9, Offset: any}, []layout.OSTIndex{0, 1, 2, 3}, nil},
		{"three of four do", func(c []Candidate) { c[1].Up = false }, Wish{Count: 4, Offset: any}, []layout.OSTIndex{0, 2, 3}, nil},
		{"two of four do not", func(c []Candidate) { c[1].Up, c[2].Full = false, true }, Wish{Count: 4, Offset: any}, nil, status.NoSpace},
		{"all that are usable", func(c []Candidate) { c[1].Up, c[2].Full = false, true }, Wish{Count: layout.CountAll, Offset: any}, []layout.OSTIndex{0, 3}, nil},
		{"a limit takes two of four", func(c []Candidate) { c[1].Up, c[2].Full = false, true }, Wish{Count: 8, AtMost: true, Narrow: true, Offset: any}, []layout.OSTIndex{0, 3}, nil},
		{"a limit leaves a poor one", func(c []Candidate) { c[1].Poor = true }, Wish{Count: 8, AtMost: true, Offset: any}, []layout.OSTIndex{0, 2, 3}, nil},
		{"a limit leaves one with little space", func(c []Candidate) { c[1].AvailBytes /= 20 }, Wish{Count: 8, AtMost: true, Offset: any}, []layout.OSTIndex{0, 2, 3}, nil},
		{"a limit takes all beside a large one", func(c []Candidate) { c[0].AvailBytes *= 20 }, Wish{Count: 8, AtMost: true, Offset: any}, []layout.OSTIndex{0, 1, 2, 3}, nil},
		{"a limit holds", nil, Wish{Count: 2, AtMost: true, Offset: any}, []layout.OSTIndex{0, 1}, nil},
		{"full is skipped", func(c []Candidate) { c[0].Full = true }, Wish{Offset: any}, []layout.OSTIndex{1}, nil},
		{"deactivated is skipped", func(c []Candidate) { c[0].Deactivated = true }, Wish{Offset: any}, []layout.OSTIndex{1}, nil},
		{"offset", nil, Wish{Count: 3, Offset: 2}, []layout.OSTIndex{2, 3, 0}, nil},
		{"offset on a full one", func(c []Candidate) { c[2].Full = true }, Wish{Offset: 2}, nil, status.NoSpace},
		{"offset that is not there", nil, Wish{Offset: 7}, nil, status.Invalid},
		{"wanted", nil, Wish{Count: 1, Wanted: []layout.OSTIndex{3, 1}}, []layout.OSTIndex{3, 1}, nil},
		{"wanted twice", nil, Wish{Wanted: []layout.OSTIndex{3, 3}}, nil, status.Invalid},
		{"wanted not there", nil, Wish{Wanted: []layout.OSTIndex{9}}, nil, status.Invalid},
		{"wanted full", func(c []Candidate) { c[3].Full = true }, Wish{Wanted: []layout.OSTIndex{3}}, nil, status.NoSpace},
		{"not ready", func(c []Candidate) { c[1].Ready = 0 }, Wish{Count: 4, Offset: any}, nil, errNotReady},
		{"another is ready", func(c []Candidate) { c[0].Ready = 0 }, Wish{Offset: any}, []layout.OSTIndex{1}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			cands := osts(4, 1<<40)
			if c.change != nil {
				c.change(cands)
			}
			got, err := Choose(nil, cands, c.wish)
			if !errors.Is(err, c.kind) || len(got) != len(c.want) {
				t.Fatalf("%v %v", got, err)
			}
			for i := range got {
				if got[i] != c.want[i] {
					t.Fatalf("%v, want %v", got, c.want)
				}
			}
		})
	}
	if _, err := Choose(nil, nil, Wish{Offset: any}); !errors.Is(err, status.NoSpace) {
		t.Fatalf("without OSTs: %v", err)
	}
}

func TestChooseFollowsFreeSpaceWhenUneven(t *testing.T) {
	count := map[layout.OSTIndex]int{}
	for turn := range uint64(10000) {
		cands := osts(2, 100<<30)
		cands[1].AvailBytes = 900 << 30
		got, err := Choose(nil, cands, Wish{Offset: layout.OffsetAny, Turn: turn, Random: turn})
		if err != nil {
			t.Fatal(err)
		}
		count[got[0]]++
	}
	if count[1] < 8500 || count[0] < 500 {
		t.Fatalf("drawn %v, want about 1,000 and 9,000", count)
	}
}

// standard is the policy that a file system begins with.
var standard = Policy{ThresholdRR: thresholdRRDefault, PrioFree: prioFreeDefault}

// spread counts how often each OST gets a file, or the stripe at place at of files of more.
func spread(t *testing.T, files int, at int, w Wish, change func(turn uint64, c []Candidate)) map[layout.OSTIndex]int {
	t.Helper()
	count := map[layout.OSTIndex]int{}
	for range files {
		cands := osts(4, 1<<40)
		if change != nil {
			change(w.Turn, cands)
		}
		got, err := Choose(nil, cands, w)
		if err != nil {
			t.Fatal(err)
		}
		count[got[at]]++
		w.Turn += uint64(max(w.Count, 1))
		w.Random++
	}
	return count
}

// TestAvoided: an OST that is nearly full, or degraded, gets nothing while others can do; then it does.
func TestAvoided(t *testing.T) {
	for name, change := range map[string]func(*Candidate){
		"95 % full": func(c *Candidate) { c.AvailBytes = 1 << 40 / 20 },
		"degraded":  func(c *Candidate) { c.Poor = true },
	} {
		t.Run(name, func(t *testing.T) {
			w := Wish{Offset: layout.OffsetAny, Policy: standard}
			if n := spread(t, 3000, 0, w, func(_ uint64, c []Candidate) { change(&c[2]) }); n[2] != 0 || n[0] != 1000 || n[1] != 1000 || n[3] != 1000 {
				t.Errorf("3,000 files: %v", n)
			}
			cands := osts(4, 1<<40)
			change(&cands[2])
			w.Count = 4
			if got, err := Choose(nil, cands, w); err != nil || len(got) != 4 || got[3] != 2 {
				t.Errorf("four stripes: %v %v", got, err)
			}
			w.Count = 1
			for i := range cands {
				cands[i].Full = i != 2
			}
			if got, err := Choose(nil, cands, w); err != nil || got[0] != 2 {
				t.Errorf("nothing else has room: %v %v", got, err)
			}
		})
	}
	cands := osts(4, 1<<40)
	cands[1].Poor = true
	if got, err := Choose(nil, cands, Wish{Count: layout.CountAll, Offset: layout.OffsetAny}); err != nil || len(got) != 3 {
		t.Errorf("a stripe on every OST: %v %v", got, err)
	}
}

// TestFirstStripesGoRound: of files of two stripes every OST gets as many first ones, which is where small files are.
func TestFirstStripesGoRound(t *testing.T) {
	for _, count := range []uint32{1, 2, 3, 4} {
		for at := range int(count) {
			for ost, n := range spread(t, 1200, at, Wish{Count: count, Offset: layout.OffsetAny, Policy: standard}, nil) {
				if n != 300 {
					t.Errorf("OST %d has stripe %d of %d files of %d stripes, want 300", ost, at, n, count)
				}
			}
		}
	}
}

// TestThreshold: how far free space may differ is the administrator's choice.
func TestThreshold(t *testing.T) {
	uneven := func(_ uint64, c []Candidate) { c[3].AvailBytes = 1 << 40 / 2 }
	for threshold, even := range map[uint32]bool{0: false, 17: false, 49: false, 51: true, 100: true} {
		n := spread(t, 4000, 0, Wish{Offset: layout.OffsetAny, Policy: Policy{ThresholdRR: threshold, PrioFree: 100}}, uneven)
		if want := 1000; even && n[3] != want || !even && (n[3] < 450 || n[3] > 700) { // 1 in 7 is 571
			t.Errorf("threshold %d: OST 3 got %d of 4,000", threshold, n[3])
		}
	}
}

// TestPrioFree: what was used just now is left alone for a while, the more the less free space counts.
func TestPrioFree(t *testing.T) {
	const files = 20000
	last := files
	for _, prio := range []uint32{100, 90, 50, 0} {
		n := spread(t, files, 0, Wish{Offset: layout.OffsetAny, Policy: Policy{PrioFree: prio}}, func(_ uint64, c []Candidate) {
			c[0].AvailBytes, c[1].Load = 1<<40/2, 1.5
		})
		if n[1] >= last {
			t.Errorf("prio_free %d: the OST just used got %d files, with more of it %d", prio, n[1], last)
		}
		last = n[1]
	}
	if last > files/8 { // a quarter of the others' chance
		t.Errorf("prio_free 0: the OST just used got %d of %d", last, files)
	}
}

// TestDrawnStripesAreSpreadOverServers: of two stripes that follow free space the second is rather on the other server.
func TestDrawnStripesAreSpreadOverServers(t *testing.T) {
	apart := 0
	for i := range uint64(2000) {
		cands := osts(4, 1<<40)
		cands[0].AvailBytes /= 2
		cands[2].Server, cands[3].Server = 1, 1
		got, err := Choose(nil, cands, Wish{Count: 2, Offset: layout.OffsetAny, Random: i, Policy: Policy{PrioFree: 0}})
		if err != nil {
			t.Fatal(err)
		}
		if got[0]/2 != got[1]/2 {
			apart++
		}
	}
	if apart < 1500 { // without it about 2 in 3
		t.Errorf("%d of 2,000 files are on both servers", apart)
	}
}

func TestOverstriping(t *testing.T) {
	all := Wish{Offset: layout.OffsetAny, Policy: standard}
	for _, c := range []struct {
		name          string
		count, perOST uint32
		ready, want   int
	}{
		{"more than OSTs", 6, 2, 10, 6}, {"as many as can be", 100, 3, 10, 12}, {"all, each twice", layout.CountAll, 2, 10, 8},
		{"fewer than OSTs", 3, 8, 10, 3}, {"not ready", 6, 2, 1, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, offset := range []int32{layout.OffsetAny, 2} {
				for _, avail := range []uint64{1 << 40, 1 << 38} { // even, and not
					cands := osts(4, 1<<40)
					cands[3].AvailBytes = avail
					for i := range cands {
						cands[i].Ready = c.ready
					}
					w := all
					w.Count, w.PerOST, w.Offset = c.count, c.perOST, offset
					got, err := Choose(nil, cands, w)
					if len(got) != c.want || c.want == 0 && !errors.Is(err, errNotReady) || c.want > 0 && err != nil {
						t.Fatalf("%v %v", got, err)
					}
					for i := range got {
						if slices.Contains(got[i/4*4:i], got[i]) {
							t.Errorf("%v: an OST comes again before all had their turn", got)
						}
					}
				}
			}
		})
	}
	if got, err := Choose(nil, osts(2, 1), Wish{Wanted: []layout.OSTIndex{1, 0, 1}, PerOST: 2}); err != nil || !slices.Equal(got, []layout.OSTIndex{1, 0, 1}) {
		t.Errorf("named twice: %v %v", got, err)
	}
}

func TestInterleave(t *testing.T) {
	for _, c := range []struct{ servers, want []int32 }{
		{nil, []int32{}},
		{[]int32{7, 7, 7}, []int32{0, 1, 2}},
		{[]int32{0, 0, 1, 1}, []int32{0, 2, 1, 3}},
		{[]int32{0, 0, 0, 0, 1, 1}, []int32{0, 4, 1, 2, 5, 3}},
	} {
		if got := interleave(c.servers); !slices.Equal(got, c.want) {
			t.Errorf("%v: %v, want %v", c.servers, got, c.want)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		servers, each := rapid.IntRange(1, 6).Draw(t, "servers"), rapid.IntRange(1, 5).Draw(t, "each")
		var on []int32
		for i := range servers * each {
			on = append(on, int32(i/each))
		}
		on = rapid.Permutation(on).Draw(t, "on")
		order := interleave(on)
		if sorted := slices.Sorted(slices.Values(order)); len(sorted) != len(on) || sorted[len(on)-1] != int32(len(on)-1) || len(slices.Compact(sorted)) != len(on) {
			t.Fatalf("no permutation: %v", order)
		}
		for i := range order {
			for j := i / servers * servers; j < i; j++ {
				if on[order[i]] == on[order[j]] {
					t.Fatalf("%v: a server comes again before all had their turn, in %v", order, on)
				}
			}
		}
	})
}

// TestLoadFades: a load is made up for as others are used, and forgotten with time.
func TestLoadFades(t *testing.T) {
	now := moment{given: 1000, ns: int64(time.Hour), maxAge: 5 * time.Second}
	later := func(given uint64, idle time.Duration) moment {
		return moment{given: now.given + given, ns: now.ns + int64(idle), maxAge: now.maxAge}
	}
	var l load
	if l.at(now, 4) != 0 {
		t.Error("a load before the first use")
	}
	l.use(now, 4)
	for _, c := range []struct {
		at   moment
		want float64
	}{
		{later(0, 0), 1}, {later(1, 0), 0.75}, {later(4, 0), 0}, {later(9, 0), 0},
		{later(0, 39*time.Second), 1}, {later(0, 41*time.Second), 0.5}, {later(0, 160*time.Second), 0},
	} {
		if got := l.at(c.at, 4); got != c.want {
			t.Errorf("%d stripes and %v later: %v, want %v", c.at.given-now.given, time.Duration(c.at.ns-now.ns), got, c.want)
		}
	}
	for range 100 {
		l.use(now, 4)
	}
	if got := l.at(now, 4); got < 1.5 || got > 2 {
		t.Errorf("used 100 times: %v", got)
	}
}

func TestChooseProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cands := osts(rapid.IntRange(1, 12).Draw(t, "osts"), 0)
		usable, good := 0, 0
		servers := make([]int32, len(cands))
		for i := range cands {
			c := &cands[i]
			c.Up, c.Full = rapid.Bool().Draw(t, "up"), rapid.IntRange(0, 3).Draw(t, "full") == 0
			c.Poor, c.Server, c.Load = rapid.IntRange(0, 3).Draw(t, "poor") == 0, int32(rapid.IntRange(0, 3).Draw(t, "server")), rapid.Float64Range(0, 4).Draw(t, "load")
			c.AvailBytes = rapid.Uint64().Draw(t, "avail")
			servers[i] = c.Server
			if c.usable() {
				usable++
				if !c.Poor {
					good++
				}
			}
		}
		w := Wish{
			Count:  rapid.SampledFrom([]uint32{0, 1, 2, 3, 7, 12, 2000, layout.CountAll}).Draw(t, "count"),
			Offset: layout.OffsetAny, Turn: rapid.Uint64().Draw(t, "turn"), Random: rapid.Uint64().Draw(t, "random"),
			Round:  interleave(servers),
			Policy: Policy{ThresholdRR: rapid.Uint32Range(0, 100).Draw(t, "threshold"), PrioFree: rapid.Uint32Range(0, 100).Draw(t, "prio")},
		}
		want := int(min(max(w.Count, 1), uint32(len(cands))))
		got, err := Choose(nil, append([]Candidate(nil), cands...), w)
		if err != nil {
			if !errors.Is(err, status.NoSpace) || (w.Count != layout.CountAll && 4*usable >= 3*want && usable > 0) {
				t.Fatalf("%v with %d usable of %d wanted", err, usable, want)
			}
			return
		}
		seen, poor := map[layout.OSTIndex]bool{}, 0
		for _, i := range got {
			if seen[i] || !cands[i].usable() {
				t.Fatalf("%v", got)
			}
			seen[i] = true
			if cands[i].Poor {
				poor++
			}
		}
		if len(got) > want && w.Count != layout.CountAll || len(got) == 0 {
			t.Fatalf("%d stripes, wanted %d", len(got), want)
		}
		if poor > 0 && len(got)-poor < good {
			t.Fatalf("%v: %d poor ones, and only %d of %d good ones", got, poor, len(got)-poor, good)
		}
	})
}

func TestMergersCompose(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(label string) []byte { return rapid.SliceOfN(rapid.Byte(), 8, 8).Draw(t, label) }
		a, b := draw("a"), draw("b")
		base := draw("base")
		record := append(make([]byte, stampAt), draw("stamp")...)
		for _, m := range []struct {
			merger interface {
				Combine(dst, a, b []byte) []byte
				Apply(dst, base, delta []byte) []byte
			}
			base []byte
		}{{maxMerger{}, base}, {maxMerger{}, nil}, {forgetMerger{}, record}, {forgetMerger{}, nil}} {
			one := m.merger.Apply(nil, m.base, a)
			if len(one) == 0 {
				one = nil
			}
			steps := m.merger.Apply(nil, one, b)
			joined := m.merger.Apply(nil, m.base, m.merger.Combine(nil, a, b))
			if string(steps) != string(joined) {
				t.Fatalf("%T: %x then %x on %x gives %x, combined %x", m.merger, a, b, m.base, steps, joined)
			}
		}
	})
}
