package lov_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
)

// metadata is what the MDT does for the layout of one file: it gives components their objects, and whoever relies on the layout is told
// before.
type metadata struct {
	t    testing.TB
	osts int
	turn chan struct{} // one token: who has it tells or changes the layout
	l    layout.Layout
	told map[*lov.File]bool
	// given counts the components that got their objects, lost the calls back of somebody's layout.
	given, lost int
	// unsure: nobody can be called back.
	unsure bool
	// refusal, if not nil, is the reply to a request for objects.
	refusal error
}

// components is a layout of 1, 2 and 4 stripes of 64 KiB, with borders at 128 and 512 KiB; the first one has its object.
func components(t testing.TB, osts int) *metadata {
	m := &metadata{t: t, osts: osts, turn: make(chan struct{}, 1), told: map[*lov.File]bool{}}
	at := uint64(0)
	for i, end := range []uint64{2 * stripe, 8 * stripe, extent.EOF} {
		m.l.Components = append(m.l.Components, layout.Component{
			ID: uint32(i + 1), Extent: extent.Extent{Start: at, End: end}, Pattern: layout.RAID0, StripeSize: stripe, StripeCount: 1 << i, StripeOffset: layout.OffsetAny,
		})
		at = end
	}
	m.give(extent.Extent{End: 1})
	m.turn <- struct{}{}
	return m
}

func (m *metadata) missing(e extent.Extent) bool {
	for _, c := range m.l.Components {
		if c.Extent.Overlaps(e) && len(c.Stripes) == 0 {
			return true
		}
	}
	return false
}

func (m *metadata) give(e extent.Extent) {
	m.l.Gen++
	for i := range m.l.Components {
		c := &m.l.Components[i]
		if !c.Extent.Overlaps(e) || len(c.Stripes) > 0 {
			continue
		}
		m.given++
		c.Flags |= layout.FlagInit
		for s := range int(c.StripeCount) {
			c.Stripes = append(c.Stripes, layout.Stripe{OST: layout.OSTIndex((i + s) % m.osts), Object: fid.ObjectID{ID: uint64(1000 + 100*i + s)}})
		}
	}
}

// asker is one client's way to the metadata.
type asker struct {
	m *metadata
	f *lov.File
}

func (a *asker) Layout(ctx context.Context, _ fid.FID, need extent.Extent, take func(*layout.Layout, bool) error) error {
	m := a.m
	select {
	case <-m.turn:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { m.turn <- struct{}{} }()
	if m.missing(need) {
		if m.refusal != nil {
			return m.refusal
		}
		m.callBack(a.f)
		m.give(need)
	}
	m.told[a.f] = !m.unsure
	l := m.l.Clone()
	return take(&l, !m.unsure)
}

// callBack tells all but one that the layout is about to change.
func (m *metadata) callBack(but *lov.File) {
	var g sync.WaitGroup
	for f, sure := range m.told {
		if sure && f != but {
			delete(m.told, f)
			m.lost++
			g.Go(func() { f.Expire(bg, true) })
		}
	}
	g.Wait()
}

func (m *metadata) open(set *lov.Set) *lov.File {
	m.t.Helper()
	<-m.turn
	l := m.l.Clone()
	m.turn <- struct{}{}
	f, err := set.Open(fid.FID{Seq: fid.SeqFirst, OID: 7}, &l, lov.Owner{UID: 1, GID: 2, Project: 3})
	if err != nil {
		m.t.Fatal(err)
	}
	f.Follow(&asker{m, f}, false)
	return f
}

func TestRandomCallsOverComponentsMatchAShadow(t *testing.T) {
	for range rounds(10) { // the first calls count: later ones find all objects there
		o := worldOptions{grant: 1 << 30, seed: seed(t), osts: 4, spins: 100, osc: osc.Options{MaxAge: time.Millisecond, RPCBytes: 128 << 10}}
		w := newWorld(t, o)
		m := components(t, 4)
		f := m.open(w.set)
		const size = 16 * stripe
		x := &fsx{t: t, f: f, rnd: rand.New(rand.NewPCG(o.seed, 2)), max: size, s: shadow{data: make([]byte, size)}}
		x.run(300)
		checkObjects(t, w, f, x.s.data[:x.s.size])
	}
}

// TestClientsSeeOneFileOfComponents: what one client did, every other one sees, whoever had the objects made and whoever relied on there
// being none.
func TestClientsSeeOneFileOfComponents(t *testing.T) {
	const size = 16 * stripe
	sd := seed(t)
	for round := range uint64(rounds(10)) {
		s := newSite(t, siteOptions{osts: 4})
		m := components(t, 4)
		var files []*lov.File
		for range 3 {
			files = append(files, m.open(s.join(osc.Options{MaxAge: time.Hour}).set))
		}
		rnd := rand.New(rand.NewPCG(sd, round))
		want := shadow{data: make([]byte, size)}
		for step := range 40 {
			f := files[rnd.IntN(len(files))]
			off := rnd.Uint64N(size - 1)
			n := 1 + rnd.Uint64N(min(size-off, 3*stripe))
			var err error
			switch k := rnd.IntN(12); {
			case k < 4:
				b := bytes.Repeat([]byte{byte(step + 1)}, int(n))
				mustWrite(t, f, b, off, k == 0)
				want.write(b, off)
			case k < 6:
				err = f.Truncate(bg, off, now())
				want.truncate(off)
			case k == 6 && want.size+n <= size:
				b := bytes.Repeat([]byte{byte(step + 1)}, int(n))
				var at uint64
				if at, _, err = f.Append(bg, [][]byte{b}, now(), lov.How{}); at != want.size {
					t.Fatalf("round %d step %d: append at %d of %d", round, step, at, want.size)
				}
				want.write(b, at)
			case k == 7:
				err = f.Fallocate(bg, lov.PunchHole|lov.KeepSize, off, n, now())
				want.zero(off, n)
			case k == 8:
				err = f.Fallocate(bg, 0, off, n, now())
				want.size = max(want.size, off+n)
			}
			if err != nil {
				t.Fatalf("round %d step %d: %v", round, step, err)
			}
			f = files[rnd.IntN(len(files))]
			if g, err := f.Glimpse(bg); err != nil || g.Size != want.size {
				t.Fatalf("round %d step %d: size %d, want %d: %v", round, step, g.Size, want.size, err)
			}
			if got := mustRead(t, f, size+1, 0); !bytes.Equal(got, want.data[:want.size]) {
				t.Fatalf("round %d step %d: %d bytes, want %d, or others", round, step, len(got), want.size)
			}
		}
		if n := s.evictions(); n != 0 {
			t.Fatalf("%d evictions", n)
		}
	}
}

// TestClientsWriteNewComponentsAtOnce: each component gets its objects once, and no write is lost that began before it was known.
func TestClientsWriteNewComponentsAtOnce(t *testing.T) {
	const clients, record = 4, 7000
	for range rounds(10) {
		s := newSite(t, siteOptions{osts: 4})
		m := components(t, 4)
		var g sync.WaitGroup
		rows := 12 * stripe / (clients * record)
		for i := range clients {
			f := m.open(s.join(osc.Options{MaxAge: 5 * time.Millisecond}).set)
			g.Go(func() {
				for row := range rows {
					off := uint64((row*clients + i) * record)
					mustWrite(t, f, bytes.Repeat([]byte{byte(i + 1)}, record), off, row%9 == 0)
					if got := mustRead(t, f, record, off); !bytes.Equal(got, bytes.Repeat([]byte{byte(i + 1)}, record)) {
						t.Errorf("client %d does not read what it wrote at %d", i, off)
					}
				}
			})
		}
		g.Wait()
		got := mustRead(t, m.open(s.join(osc.Options{}).set), 16*stripe, 0)
		if len(got) != rows*clients*record {
			t.Fatalf("%d bytes, want %d", len(got), rows*clients*record)
		}
		for at := range got {
			if got[at] != byte(at/record%clients+1) {
				t.Fatalf("byte %d is %d", at, got[at])
			}
		}
		if m.given != 3 {
			t.Errorf("%d components got objects", m.given)
		}
	}
}

// TestPagesOfHolesGoWithTheLayout: the kernel keeps zeros of bytes without objects until somebody writes there.
func TestPagesOfHolesGoWithTheLayout(t *testing.T) {
	s := newSite(t, siteOptions{osts: 4})
	m := components(t, 4)
	a, b := s.join(osc.Options{}), s.join(osc.Options{})
	fa, fb := m.open(a.set), m.open(b.set)
	if err := fb.Truncate(bg, 12*stripe, now()); err != nil { // the second component has no objects
		t.Fatal(err)
	}
	k := newKernel(a, fa)
	const first = 4 * stripe / page
	if got := k.read(first, 4); !bytes.Equal(got, make([]byte, 4*page)) || m.given != 2 {
		t.Fatalf("no zeros, or %d components have objects", m.given)
	}
	mustWrite(t, fb, []byte("new"), first*page+1, false)
	if got := k.read(first, 1); !bytes.Equal(got[:5], []byte("\x00new\x00")) {
		t.Fatalf("the cache still has %q", got[:5])
	}
	// The client's own write gives objects to what it has cached as zeros: then others may write there without a word to it.
	m = components(t, 4)
	fa, fb = m.open(a.set), m.open(b.set)
	k = newKernel(a, fa)
	if err := fa.Truncate(bg, 12*stripe, now()); err != nil {
		t.Fatal(err)
	}
	k.read(first, 4)
	k.write(first+8, make([]byte, page))
	mustWrite(t, fb, []byte("new"), first*page, false)
	if got := k.read(first, 1); !bytes.Equal(got[:3], []byte("new")) {
		t.Fatalf("the cache still has %q", got[:3])
	}
}

// TestKilledWhileObjectsAreMade: the call ends, the objects come all the same, and the file goes on with them.
func TestKilledWhileObjectsAreMade(t *testing.T) {
	w := newWorld(t, worldOptions{osts: 4, grant: 1 << 30})
	m := components(t, 4)
	f := m.open(w.set)
	mustWrite(t, f, []byte("x"), 0, false)
	<-m.turn // the MDT is away
	for what, call := range map[string]func(ctx context.Context) error{
		"write": func(ctx context.Context) error {
			_, err := f.WriteAt(ctx, []byte("x"), 3*stripe, now(), false)
			return err
		},
		"truncate": func(ctx context.Context) error { return f.Truncate(ctx, 9*stripe, now()) },
	} {
		ctx, cancel := context.WithTimeout(bg, 5*time.Millisecond)
		if err := call(ctx); status.Of(err) != status.TimedOut {
			t.Errorf("%s: %v", what, err)
		}
		cancel()
	}
	m.turn <- struct{}{}
	mustWrite(t, f, []byte("y"), 3*stripe, false)
	if got := mustRead(t, f, 20*stripe, 0); len(got) != 3*stripe+1 || got[3*stripe] != 'y' || got[0] != 'x' {
		t.Fatalf("%d bytes", len(got))
	}
}

func TestLayoutThatEndsBeforeTheFileWould(t *testing.T) {
	w := newWorld(t, worldOptions{osts: 4, grant: 1 << 30})
	m := components(t, 4)
	m.l.Components = m.l.Components[:2]
	f := m.open(w.set)
	n, err := f.WriteAt(bg, make([]byte, 2*stripe), 7*stripe, now(), false)
	if n != stripe || !errors.Is(err, status.FileTooBig) {
		t.Errorf("a write over the end: %d: %v", n, err)
	}
	if n, err := f.WriteAt(bg, []byte("x"), 8*stripe, now(), false); n != 0 || !errors.Is(err, status.FileTooBig) {
		t.Errorf("a write behind the end: %d: %v", n, err)
	}
	if err := f.Truncate(bg, 8*stripe+1, now()); !errors.Is(err, status.FileTooBig) {
		t.Errorf("a truncate behind the end: %v", err)
	}
	if got := mustRead(t, f, 9*stripe, 0); len(got) != 8*stripe {
		t.Errorf("%d bytes", len(got))
	}
}

// TestObjectsAreReplaced: what is dirty is written back before the layout may change, and calls that come later use the new objects; so do
// those of a file that had all its objects.
func TestObjectsAreReplaced(t *testing.T) {
	s := newSite(t, siteOptions{osts: 4})
	m := components(t, 4)
	f := m.open(s.join(osc.Options{MaxAge: time.Hour}).set)
	mustWrite(t, f, bytes.Repeat([]byte("old"), 4*stripe), 0, false)
	if !f.Whole() || f.Dirty() == 0 {
		t.Fatal("the test needs dirty data in a whole file")
	}
	<-m.turn
	m.callBack(nil)
	if f.Dirty() != 0 {
		t.Error("dirty data is left")
	}
	for i := range m.l.Components {
		for s := range m.l.Components[i].Stripes {
			m.l.Components[i].Stripes[s].Object.ID += 5000
		}
	}
	m.l.Gen++
	m.turn <- struct{}{}
	mustWrite(t, f, []byte("new"), 0, false)
	if got := mustRead(t, f, 20*stripe, 0); string(got) != "new" || !f.Whole() {
		t.Errorf("%d bytes", len(got))
	}
}

// TestObjectsAreReplacedUnnoticed: who has lost the lock on the layout, or never got one, asks again before it relies on a layout in which every byte has its object.
func TestObjectsAreReplacedUnnoticed(t *testing.T) {
	for _, unsure := range []bool{false, true} {
		s := newSite(t, siteOptions{osts: 4})
		m := components(t, 4)
		m.unsure = unsure
		f := m.open(s.join(osc.Options{}).set)
		mustWrite(t, f, bytes.Repeat([]byte("old"), 4*stripe), 0, false)
		if f.Whole() == unsure {
			t.Fatalf("whole %v, unsure %v", f.Whole(), unsure)
		}
		if err := f.Sync(bg); err != nil {
			t.Fatal(err)
		}
		<-m.turn
		clear(m.told)
		if !unsure {
			f.Doubt()
		}
		for i := range m.l.Components {
			for s := range m.l.Components[i].Stripes {
				m.l.Components[i].Stripes[s].Object.ID += 5000
			}
		}
		m.l.Gen++
		m.turn <- struct{}{}
		mustWrite(t, f, []byte("new"), 0, false)
		if got := mustRead(t, f, 20*stripe, 0); string(got) != "new" {
			t.Errorf("unsure %v: %d bytes", unsure, len(got))
		}
	}
}

// replace moves the file's data to other objects, as a migration does at its end.
func (m *metadata) replace(s *site) {
	<-m.turn
	defer func() { m.turn <- struct{}{} }()
	m.callBack(nil)
	for i := range m.l.Components {
		for k := range m.l.Components[i].Stripes {
			at := &m.l.Components[i].Stripes[k]
			x, old := s.osts[at.OST], at.Object
			at.Object.ID += 5000
			x.mu.Lock()
			if o := x.objects[old]; o != nil {
				x.objects[at.Object] = o
				delete(x.objects, old)
			}
			x.mu.Unlock()
		}
	}
	m.l.Gen++
}

// TestNoCallIsLostWhenObjectsAreReplaced: whatever a call has come to when the layout changes, what it has written is in the new objects.
func TestNoCallIsLostWhenObjectsAreReplaced(t *testing.T) {
	const record, records = 9000, 40
	s := newSite(t, siteOptions{osts: 4})
	m := components(t, 4)
	if first := m.open(s.join(osc.Options{}).set); first.Truncate(bg, 9*stripe, now()) != nil {
		t.Fatal("no truncate")
	}
	<-m.turn
	m.give(extent.Extent{End: extent.EOF})
	m.turn <- struct{}{}
	ctx, stop := context.WithCancel(bg)
	var g sync.WaitGroup
	for i := range uint64(3) {
		f := m.open(s.join(osc.Options{MaxAge: time.Millisecond}).set)
		g.Go(func() {
			b, got := make([]byte, record), make([]byte, record)
			for n := uint64(0); ctx.Err() == nil; n++ {
				for k := range b {
					b[k] = byte(n + i)
				}
				off := (n%records*3 + i) * record
				if _, err := f.WriteAt(bg, b, off, now(), n%5 == 0); err != nil {
					t.Errorf("write: %v", err)
				}
				if k, err := f.ReadAt(bg, got, off); err != nil || k != record || !bytes.Equal(got, b) {
					t.Errorf("client %d: what was written at %d is not there: %d bytes, %d for %d: %v", i, off, k, got[0], b[0], err)
					return
				}
			}
		})
	}
	for range rounds(600) {
		m.replace(s)
	}
	stop()
	g.Wait()
}

// holeStore is two clients of a sparse file, the first of which has stored 55 into a page of a component that had no objects.
type holeStore struct {
	fa, fb *lov.File
	k      *kernel
}

const holePage = 4 * stripe / page

// newHoleStore makes that store. With a refusal, the MDT fails to make objects until then.
func newHoleStore(t *testing.T, refusal error) holeStore {
	s, m := newSite(t, siteOptions{osts: 4}), components(t, 4)
	a, b := s.join(osc.Options{}), s.join(osc.Options{})
	l := holeStore{fa: m.open(a.set), fb: m.open(b.set)}
	if err := l.fb.Truncate(bg, 12*stripe, now()); err != nil {
		t.Fatal(err)
	}
	l.k = newKernel(a, l.fa)
	l.fa.SetMappable(true)
	m.refusal = refusal
	l.k.read(holePage, 1)
	m.refusal = nil
	if !l.k.store(holePage, func(b []byte) { b[5] = 55 }) {
		t.Fatal("page is not cached")
	}
	return l
}

func TestMappedPageIsWrittenWhileAnErrorWaits(t *testing.T) {
	l := newHoleStore(t, nil)
	l.fa.WriteFailed(status.NoSpace)
	l.fa.DropPages(bg)
	if err := l.fa.Flush(bg); !errors.Is(err, status.NoSpace) {
		t.Errorf("the earlier error became %v", err)
	}
	if got := mustRead(t, l.fb, page, holePage*page); got[5] != 55 {
		t.Error("the store is lost")
	}
}

func TestHoleStoreDoesNotUndoATruncate(t *testing.T) {
	for _, size := range []uint64{0, holePage*page + 3} {
		l := newHoleStore(t, nil)
		if err := l.fb.Truncate(bg, size, now()); err != nil {
			t.Fatal(err)
		}
		l.fa.DropPages(bg)
		if err := l.fa.Flush(bg); err != nil {
			t.Fatal(err)
		}
		if s, err := l.fb.Glimpse(bg); err != nil || s.Size != size {
			t.Errorf("a file that was cut to %d bytes has %d (%v)", size, s.Size, err)
		}
	}
}

func TestWriteOfAnotherClientFollowsAStoreIntoAHole(t *testing.T) {
	l := newHoleStore(t, nil)
	mustWrite(t, l.fb, []byte("new\x00\x00\x00"), holePage*page, false)
	l.fa.DropPages(bg)
	if err := l.fa.Flush(bg); err != nil {
		t.Fatal(err)
	}
	if got := mustRead(t, l.fb, 6, holePage*page); string(got) != "new\x00\x00\x00" {
		t.Errorf("the page has %q", got)
	}
}

func TestStoreIntoAPageThatGotNoObjectIsRefused(t *testing.T) {
	l := newHoleStore(t, status.NoSpace)
	got, err := l.fa.Write(bg, [][]byte{make([]byte, page)}, holePage*page, now(), &lov.How{Mapped: true})
	if got != 0 || !errors.Is(err, status.NoSpace) {
		t.Errorf("the write-back has taken %d bytes, with error %v", got, err)
	}
	if err := l.fa.Flush(bg); !errors.Is(err, status.NoSpace) {
		t.Errorf("the flush reports %v", err)
	}
}

func TestHoleStoreIsWrittenBeforeOwnChange(t *testing.T) {
	l := newHoleStore(t, nil)
	var got []byte
	if err := l.fa.Change(bg, func() error {
		got = make([]byte, page)
		_, err := l.fb.Read(bg, got, holePage*page, &lov.How{})
		return err
	}); err != nil || got[5] != 55 {
		t.Errorf("the store is not in the objects that are given away (%v)", err)
	}
}

// TestHoleStoreAfterADiscard: an unlinked file can be opened again, by a handle or a descriptor of O_PATH, until the MDT has heard of its last close.
func TestHoleStoreAfterADiscard(t *testing.T) {
	l := newHoleStore(t, nil)
	l.fa.Discard()
	l.fa.DropPages(bg)
	if err := l.fa.Flush(bg); err != nil {
		t.Fatal(err)
	}
	if got := mustRead(t, l.fa, page, holePage*page); got[5] != 55 {
		t.Error("the store is lost")
	}
}

// TestObjectsAreRequestedAheadOfASequentialWriter: the writer goes on while the MDT is away, and the file is not done with before the reply.
func TestObjectsAreRequestedAheadOfASequentialWriter(t *testing.T) {
	const mib, border = 1 << 20, 16 << 20
	w := newWorld(t, worldOptions{osts: 4, grant: 1 << 30})
	m := components(t, 4)
	m.l.Components[0].Extent.End = border
	m.l.Components[1].Extent = extent.Extent{Start: border, End: 2 * border}
	m.l.Components[2].Extent.Start = 2 * border
	f := m.open(w.set)
	data := bytes.Repeat([]byte("x"), mib)
	writeUpTo := func(end uint64) {
		for f.Size() < end {
			if _, err := f.Write(t.Context(), [][]byte{data}, f.Size(), now(), new(lov.How)); err != nil {
				t.Fatal(err)
			}
		}
	}
	writeUpTo(border - 2*mib)
	<-m.turn // The MDT is away.
	if m.given != 1 {
		t.Errorf("%d components have objects long before the second is needed", m.given)
	}
	writeUpTo(border)
	soon, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
	defer cancel()
	if err := f.FlushButCargo(soon); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the flush after the last close does not wait for the request: %v", err)
	}
	m.turn <- struct{}{}
	if err := f.FlushButCargo(t.Context()); err != nil {
		t.Fatal(err)
	}
	<-m.turn // The writer needs the MDT no more.
	if m.given != 2 {
		t.Fatalf("%d components have objects, want 2", m.given)
	}
	writeUpTo(border + mib)
	m.turn <- struct{}{}
	if got := mustRead(t, f, 2*mib, border-mib); !bytes.Equal(got, bytes.Repeat(data, 2)) {
		t.Error("the bytes around the border are wrong")
	}
}
