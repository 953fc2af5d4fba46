package boltdev

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
)

// The tables of a site: one with a journal, a deep one, one with overflow pages, one with deltas, and one that lies inline.
const (
	namesTable store.Table = iota
	deepTable
	largeTable
	countsTable
	tinyTable
)

func siteSpecs() []store.Spec {
	return []store.Spec{{Name: "names", Scattered: true}, {Name: "deep", Ascending: true}, {Name: "large"}, {Name: "counts", Merger: counts{}}, {Name: "tiny"}}
}

// shapes has, by table, the number of keys, their length, and the longest value.
var shapes = [...]struct{ keys, keyBytes, valueBytes int }{{500, 8, 1200}, {160, 500, 40}, {24, 8, 9000}, {300, 8, 8}, {5, 8, 20}}

func siteKey(t store.Table, i int) []byte {
	return append(fmt.Appendf(nil, "%08d", 3*i), make([]byte, shapes[t].keyBytes-8)...)
}

// model is what the tables must hold.
type model [len(shapes)]map[string]string

func (m model) clone() model {
	for t := range m {
		m[t] = maps.Clone(m[t])
	}
	return m
}

// site is a data directory, and what it must hold.
type site struct {
	testing.TB
	dir    string
	model  model
	random *rand.Rand
}

func newSite(t testing.TB, seed uint64) *site {
	s := &site{TB: t, dir: fastDir(t), random: rand.New(rand.NewPCG(seed, 0))}
	for i := range s.model {
		s.model[i] = map[string]string{}
	}
	return s
}

// fastDir is a directory in memory if the host has such: these tests flush often, and never cut the power.
func fastDir(t testing.TB) string {
	dir, err := os.MkdirTemp("/dev/shm", "boltdev")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (s *site) must(err error) {
	if s.Helper(); err != nil {
		s.Fatal(err)
	}
}

func (s *site) options(readOnly bool) Options {
	return Options{Dir: s.dir, Specs: siteSpecs(), Reserve: 1, CommitInterval: time.Hour, ReadOnly: readOnly, Upgrade: true,
		Label: Label{FSName: "x", Kind: store.KindOST, UUID: "u", FSKey: []byte("secret")}}
}

func (s *site) open(readOnly bool) *Device {
	s.Helper()
	d, err := Open(s.options(readOnly))
	s.must(err)
	s.Cleanup(func() { _ = d.Close() })
	return d
}

// change publishes changes of about one key in every, and returns the keys that are put or deleted.
func (s *site) change(d *Device, every int) (replaced [len(shapes)][][]byte) {
	tx := &store.Tx{}
	for t := range store.Table(len(shapes)) {
		run := s.random.IntN(shapes[t].keys) // From here many are deleted in a row, so that pages are merged.
		for i := range shapes[t].keys {
			key, inRun := siteKey(t, i), i >= run && i < run+shapes[t].keys/8
			switch {
			case !inRun && s.random.IntN(every) != 0:
				continue
			case inRun || s.random.IntN(8) == 0:
				tx.Delete(t, key)
				delete(s.model[t], string(key))
			case t == countsTable && s.random.IntN(2) == 0:
				var base []byte
				if v, ok := s.model[t][string(key)]; ok {
					base = []byte(v)
				}
				tx.Delta(t, key, number(5))
				s.model[t][string(key)] = string(counts{}.Apply(nil, base, number(5)))
				continue
			default:
				value := number(s.random.Uint64())
				if t != countsTable {
					value = bytes.Repeat(value, s.random.IntN(shapes[t].valueBytes/8+1))
				}
				tx.Put(t, key, value)
				s.model[t][string(key)] = string(value)
			}
			replaced[t] = append(replaced[t], key)
		}
	}
	_, err := d.Publish(tx)
	s.must(err)
	return replaced
}

func (s *site) commit(d *Device) {
	s.Helper()
	s.must(d.WaitCommitted(s.Context(), d.Last()))
}

// read reads everything in every way. It fails unless each result is right or damage, and returns the keys that are damaged, with their tables.
func (s *site) read(d *Device) (damaged []store.Range) {
	s.Helper()
	e := env.New()
	for t := range store.Table(len(shapes)) {
		for i := range shapes[t].keys {
			e.Reset()
			key := siteKey(t, i)
			want, there := s.model[t][string(key)]
			got, err := d.Get(e, t, key)
			if damage := (*store.Damage)(nil); errors.As(err, &damage) && damage.Covers(key) && damage.Table == siteSpecs()[t].Name {
				damaged = append(damaged, store.Range{Table: t, From: key})
			} else if string(got) != want || there != (err == nil) || err != nil && !errors.Is(err, store.ErrNotFound) {
				s.Fatalf("table %d, key %.8s: %d bytes, %v; want %d bytes, there %v", t, key, len(got), err, len(want), there)
			}
		}
		first := s.random.IntN(shapes[t].keys)
		for _, keys := range []store.Range{{Table: t}, {Table: t, From: siteKey(t, first), To: siteKey(t, first+s.random.IntN(30))}} {
			s.scan(d, keys)
		}
	}
	return damaged
}

// scan fails if a scan gives a wrong record, or leaves one out without a word.
func (s *site) scan(d *Device, keys store.Range) {
	s.Helper()
	want, got := s.model[keys.Table], map[string]bool{}
	var met damages
	var last string
	record := func(k, v []byte) bool {
		if value, ok := want[string(k)]; !ok || value != string(v) || string(k) <= last {
			s.Fatalf("a scan of table %d has a wrong %.8s", keys.Table, k)
		}
		last, got[string(k)] = string(k), true
		return true
	}
	complete := func(how string, upTo []byte) {
		for k := range want {
			if key := []byte(k); k >= string(keys.From) && boltfile.Below(key, keys.To) && boltfile.Below(key, upTo) && !got[k] && met.covering(key) == nil {
				s.Fatalf("%s of table %d from %.8s lacks %.8s; damage: %v", how, keys.Table, keys.From, k, met)
			}
		}
	}
	s.must(d.ScanReadable(env.New(), keys, record, func(d *store.Damage) bool { met = met.merged(*d); return true }))
	complete("ScanReadable", nil)
	clean := len(met) == 0
	met, last, got = nil, "", map[string]bool{}
	err := d.Scan(env.New(), keys.Table, keys.From, keys.To, record)
	if damage := (*store.Damage)(nil); errors.As(err, &damage) && !clean {
		complete("Scan", append([]byte{}, damage.From...))
	} else if s.must(err); !clean {
		s.Fatalf("Scan of table %d does not meet what ScanReadable does", keys.Table)
	} else {
		complete("Scan", nil)
	}
}

// verify runs a pass and returns what is known then.
func (s *site) verify(d *Device) damages {
	s.Helper()
	for cursor, more := []byte(nil), true; more; more = cursor != nil {
		var err error
		cursor, _, err = d.Verify(s.Context(), cursor)
		s.must(err)
	}
	return d.Damaged()
}

// whole fails unless the device has everything, and no damage.
func (s *site) whole(d *Device) {
	s.Helper()
	if found, bad := s.verify(d), s.read(d); len(found)+len(bad) > 0 {
		s.Fatalf("%d keys are damaged; found: %v", len(bad), found)
	}
}

// image is the files of a stopped target.
type image struct {
	db, copy []byte
	// model is what the last commit holds, and before what the one before does.
	model, before model
	committed     store.Transno
	// holds has the keys that are lost with a page. A journal's page has a nil key, and costs any of its table's.
	holds map[int][]store.Range
	// headers is the offsets of bytes that give the trees their shape.
	headers []int
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// capture reads the files. If the device is open, that is what a kill leaves.
func (s *site) capture(before model) *image {
	x, err := examineUnlocked(Options{Dir: s.dir, Specs: siteSpecs(), ReadOnly: true}.withDefaults())
	s.must(err)
	defer x.close()
	im := &image{db: make([]byte, x.meta.Pages*pageBytes), model: s.model.clone(), before: before, committed: x.committed, holds: map[int][]store.Range{}}
	_, err = x.file.ReadAt(im.db, 0)
	s.must(err)
	im.copy, err = os.ReadFile(s.path(copyName))
	s.must(err)
	for t := range x.tables {
		for _, tr := range []*boltfile.Tree{&x.tables[t].Tree, x.bucket(journalOf(x.tables[t].table))} {
			if tr.RootID() != 0 {
				s.index(im, tr, store.Table(t), tr.RootID())
			}
		}
	}
	for i := range 400 {
		im.headers = append(im.headers, i%2*pageBytes+i%80, int(x.meta.Root)*pageBytes+i, int(x.meta.Freelist)*pageBytes+i/4)
	}
	return im
}

func (s *site) index(im *image, tr *boltfile.Tree, t store.Table, id uint64) {
	p, err := tr.Pages.Load(id)
	s.must(err)
	shape := boltfile.ElementAt(min(p.Count(), 2))
	if !p.Leaf() {
		_, _, shape = p.Extent(min(p.Count()-1, 1))
		shape = min(shape, boltfile.ElementAt(p.Count())+40)
	}
	for i := range shape {
		im.headers = append(im.headers, int(id)*pageBytes+i)
	}
	for i := range p.Count() {
		if !p.Leaf() {
			s.index(im, tr, t, p.Child(i))
			continue
		}
		for n := range int(p.Span()) {
			key := p.Key(i)
			if tr.Name[0] == 'j' {
				key = nil
			}
			im.holds[int(id)+n] = append(im.holds[int(id)+n], store.Range{Table: t, From: key})
		}
	}
	if tr.Name[0] == 'j' {
		im.holds[int(id)] = append(im.holds[int(id)], store.Range{Table: t})
	}
}

// images fills a database, and returns it as a kill leaves it, and a Close.
func (s *site) images() (killed, closed *image) {
	d := s.open(false)
	var before model
	for _, every := range []int{1, 3, 9, 1} {
		before = s.model.clone()
		s.change(d, every)
		s.commit(d)
	}
	if st := d.readers.current.Load(); len(st.tables[namesTable].backlog) == 0 || st.tables[deepTable].Height() < 2 || st.tables[tinyTable].RootID() != 0 {
		s.Fatal("the database lacks a journal, a deep tree or an inline bucket")
	}
	killed = s.capture(before)
	s.must(d.Close())
	return killed, s.capture(s.model.clone())
}

// lay makes the directory that of an image, with another database.
func (s *site) lay(im *image, db []byte) {
	s.must(os.RemoveAll(s.dir))
	s.must(errors.Join(os.MkdirAll(s.path(objectsName), 0o700), os.WriteFile(s.path(dbName), db, 0o600), os.WriteFile(s.path(copyName), im.copy, 0o600)))
	s.model = im.model.clone()
}

// harm damages a copy of an image's database once.
func (s *site) harm(im *image) (db []byte, what string) {
	db = bytes.Clone(im.db)
	at := s.random.IntN(len(db))
	switch kind := s.random.IntN(12); kind {
	case 0:
		return db[:at], fmt.Sprint("cut at ", at)
	case 1, 2:
		at = im.headers[s.random.IntN(len(im.headers))]
		fallthrough
	case 3:
		clear(db[at&^(pageBytes-1):][:pageBytes])
		return db, fmt.Sprint("zeroed page ", at/pageBytes)
	case 4:
		for i := at; i < min(at+1+s.random.IntN(600), (at/pageBytes+1)*pageBytes); i++ {
			db[i] = byte(s.random.Uint32())
		}
		return db, fmt.Sprint("garbage at ", at)
	case 5, 6:
	default:
		at = im.headers[s.random.IntN(len(im.headers))]
	}
	bit := s.random.IntN(8)
	db[at] ^= 1 << bit
	return db, fmt.Sprintf("bit %d of byte %d of page %d", bit, at%pageBytes, at/pageBytes)
}

// follow makes the model that of the commit before if the device has fallen back to that.
func (s *site) follow(d *Device, im *image) bool {
	note, back := d.RolledBack()
	if back && note.Transno != 0 && note.Transno < im.committed { // Else only the device's own records are lost.
		s.model = im.before.clone()
	}
	return back
}

// serve opens a damaged directory, to look and then to write.
func (s *site) serve(im *image) {
	d, err := Open(s.options(true))
	noticed := errors.Is(err, ErrCorrupt)
	if !noticed {
		s.must(err)
		s.follow(d, im)
		found := s.verify(d)
		for _, key := range s.read(d) {
			if found.of(siteSpecs()[key.Table].Name).covering(key.From) == nil {
				s.Fatalf("Verify has not found key %.8s of table %d: %.60q", key.From, key.Table, found)
			}
		}
		noticed = len(found) > 0
		s.must(d.Close())
	}
	if d, err = Open(s.options(false)); errors.Is(err, ErrCorrupt) && noticed {
		return
	}
	s.must(err)
	defer d.Close()
	s.follow(d, im)
	changes := []int{60, 4}
	if testing.Short() {
		changes = changes[s.random.IntN(2):][:1]
	}
	for _, every := range changes {
		replaced := s.change(d, every)
		s.read(d)
		s.commit(d)
		for _, key := range s.read(d) {
			if slices.ContainsFunc(replaced[key.Table], func(k []byte) bool { return bytes.Equal(k, key.From) }) {
				s.Fatalf("key %.8s of table %d is damaged after a Put or Delete", key.From, key.Table)
			}
		}
	}
	s.must(d.Close())
	d = s.open(true)
	if bad := s.read(d); !noticed && len(bad) > 0 {
		s.Fatalf("damage that nothing had found: %v", d.Damaged())
	}
	s.must(d.Close())
}

// salvage salvages a damaged directory. With exact, it must keep every record outside the damaged pages.
func (s *site) salvage(im *image, db []byte, exact bool) {
	result, err := Salvage(s.dir, siteSpecs())
	s.must(err)
	d := s.open(false)
	defer d.Close()
	if s.follow(d, im) != result.RolledBack || string(d.Label().FSKey) != "secret" || d.firstOfStart>>store.CountBits < 2 {
		s.Fatalf("%+v, %+v, start %#x", result, d.Label(), d.firstOfStart)
	}
	var mayLose []store.Range
	for at := 0; at < len(im.db); at += pageBytes {
		if at+pageBytes > len(db) || !bytes.Equal(db[at:at+pageBytes], im.db[at:at+pageBytes]) {
			mayLose = append(mayLose, im.holds[at/pageBytes]...)
		}
	}
	for _, key := range s.read(d) {
		_, there := s.model[key.Table][string(key.From)]
		delete(s.model[key.Table], string(key.From))
		if damages(result.Lost).of(siteSpecs()[key.Table].Name).covering(key.From) == nil {
			s.Fatalf("key %.8s of table %d is not listed as lost", key.From, key.Table)
		}
		if exact && there && !result.RolledBack && !slices.ContainsFunc(mayLose, func(r store.Range) bool {
			return r.Table == key.Table && (r.From == nil || bytes.Equal(r.From, key.From))
		}) {
			s.Fatalf("key %.8s of table %d is lost, and its page is whole: %v", key.From, key.Table, result)
		}
	}
	s.must(d.ForgetDamage())
	s.whole(d)
}

// TestRandomDamage damages a stopped database. Whatever is then read, before and after writes and after Salvage, is right or ErrDamaged.
func TestRandomDamage(t *testing.T) {
	rounds, seed := 2000, rand.Uint64()
	if testing.Short() {
		rounds = 9
	}
	if n, err := strconv.ParseUint(os.Getenv("STRAKE_SEED"), 10, 64); err == nil {
		seed = n
	}
	var killed, closed *image
	s, what := newSite(t, seed), ""
	defer func() { t.Logf("seed %d; last damage: %s", seed, what) }()
	for round := range rounds {
		if round%200 == 0 {
			s = newSite(t, seed+uint64(round))
			killed, closed = s.images()
		}
		im := *[]*image{closed, killed, killed}[round%3]
		vouched := round%3 != 2
		if !vouched { // as after a loss of power
			im.copy = im.copy[:lastCommitOffset]
		}
		db, how := s.harm(&im)
		what = fmt.Sprintf("round %d, %s", round, how)
		if !vouched && !bytes.Equal(db[:min(len(db), 2*pageBytes)], im.db[:2*pageBytes]) {
			continue // That cannot be told from a torn meta page.
		}
		s.lay(&im, db)
		s.serve(&im)
		s.lay(&im, db)
		s.salvage(&im, db, vouched && len(db) == len(im.db))
	}
}

// pointers returns the offsets of the pointers to a tree's pages: in the root page, and in its branches.
func pointers(x *examined, tr *boltfile.Tree) (offsets []int) {
	header := slices.Concat([]byte(tr.Name), tr.Header)
	for id := range x.meta.Pages {
		p, err := x.pages.Load(id)
		if err != nil {
			continue
		}
		if at := bytes.Index(p, header); at >= 0 {
			offsets = append(offsets, int(id)*pageBytes+at+len(tr.Name))
		}
		for i := 0; !p.Leaf() && len(p.Key(0)) == shapes[deepTable].keyBytes && i < p.Count(); i++ {
			offsets = append(offsets, int(id)*pageBytes+boltfile.ElementAt(i)+8)
		}
	}
	return offsets
}

// A pointer that leads to a page which begins with the right key is the hardest to notice: an older version of the page, its own
// first child, or its parent.
func TestPointersToPlausiblePages(t *testing.T) {
	s := newSite(t, 1)
	im, _ := s.images()
	s.lay(im, im.db)
	x, err := examineUnlocked(s.options(true).withDefaults())
	s.must(err)
	defer x.close()
	all, tried := &boltfile.Pager{Mapped: im.db, Count: x.meta.Pages}, 0
	for n, at := range pointers(x, &x.tables[deepTable].Tree) {
		right, err := all.Load(binary.LittleEndian.Uint64(im.db[at:]))
		s.must(err)
		for id := range x.meta.Pages {
			if p, err := all.Load(id); err != nil || id == right.ID() || !p.BeginsWith(right.Key(0)) {
				continue
			}
			if tried++; testing.Short() && tried%100 != 1 {
				continue
			}
			for _, copy := range [][]byte{im.copy, im.copy[:lastCommitOffset]} {
				t.Logf("pointer %d leads to page %d, not %d; meta.copy has %d bytes", n, id, right.ID(), len(copy))
				damaged, db := *im, bytes.Clone(im.db)
				damaged.copy = copy
				binary.LittleEndian.PutUint64(db[at:], id)
				s.lay(&damaged, db)
				s.serve(&damaged)
				s.lay(&damaged, db)
				s.salvage(&damaged, db, len(copy) > lastCommitOffset)
			}
		}
	}
	if tried < 20 {
		t.Fatalf("only %d such pages", tried)
	}
}

// FuzzPages reads any bytes as the pages of a tree, of a catalog and of a list of free pages, and as meta.copy.
func FuzzPages(f *testing.F) {
	leaf := "\x02\x00\x01\x00\x00\x00\x00\x00" + "\x00\x00\x00\x00\x10\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00" + "kv"
	branch := "\x01\x00\x01\x00\x00\x00\x00\x00" + "\x10\x00\x00\x00\x01\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00" + "k"
	f.Add([]byte(branch), []byte(leaf), []byte(leaf), []byte("k"), false)
	f.Add([]byte(branch), []byte(branch), []byte("\x10\x00\x01\x00\x00\x00\x00\x00\x03"), []byte("l"), true)
	f.Fuzz(func(t *testing.T, a, b, c, key []byte, summed bool) {
		file := make([]byte, 6*pageBytes)
		for i, content := range [][]byte{a, b, c} {
			binary.LittleEndian.PutUint64(file[(2+i)*pageBytes:], uint64(2+i))
			copy(file[(2+i)*pageBytes+8:][:pageBytes-8], content)
		}
		pages := &boltfile.Pager{Mapped: file, File: bytes.NewReader(file), Count: 6}
		_, pages.Free, _ = pages.ReadFreelist(boltfile.Meta{Freelist: 4, Pages: 6})
		_, _, _ = boltfile.ReadCatalog(pages, 2)
		decodeCopy(a)
		boltfile.Catalog(a).Tables()
		for _, header := range [][]byte{{2, 15: 0}, append(make([]byte, boltfile.BucketHeaderBytes+8), b...)} {
			tr := &boltfile.Tree{Pages: pages, Name: "t/x", Summed: summed, Header: header}
			var last []byte
			w := boltfile.Walker{Record: func(k, _ []byte) bool {
				if bytes.Compare(last, k) >= 0 {
					t.Fatalf("the walker gives %x after %x", k, last)
				}
				last = k
				return true
			}}
			if _, _, err := readRuns(tr, &new(journalMemory).pieces); err != nil || w.Walk(tr, key) != nil {
				t.Fatal("the walker fails")
			}
			c := boltfile.Cursor{Tree: tr}
			for k, _, ok := c.Seek(key); ok && k != nil; k, _, ok = c.Next() {
				if bytes.Compare(k, key) < 0 {
					t.Fatalf("a seek of %x gives %x", key, k)
				}
			}
		}
	})
}
