package history

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// model is a catalog on a device in memory, beside what its table of entries must hold.
type model struct {
	*Catalog
	t    *testing.T
	dev  *memdev.Device
	live map[string]string
	then map[fid.Epoch]map[string]string
}

func newModel(t *testing.T) *model {
	specs := append([]store.Spec{{Name: "inode"}, {Name: "dirent"}, {Name: "xattr"}, {Name: "data"}}, Specs()...)
	dev, err := memdev.Open(memdev.NewDisk(), memdev.Options{Specs: specs})
	must(t, err)
	t.Cleanup(func() { must(t, dev.Close()) })
	m := &model{Catalog: new(Catalog), t: t, dev: dev, live: map[string]string{}, then: map[fid.Epoch]map[string]string{}}
	must(t, m.Load(dev, Tables{Inode: 0, Dirent: 1, Xattr: 2, Data: 3, First: 4}))
	return m
}

func entryKey(n int) []byte { return append(fid.Root.AppendKey(nil), byte(n>>8), byte(n)) }

// change puts or deletes a run of keys, longer than a page at times.
func (m *model) change(rng *rand.Rand) {
	e := env.New()
	tx := m.dev.Begin(e)
	first, deletes := rng.IntN(600), rng.IntN(3) == 0
	for n := range 1 + rng.IntN(3*pageRecords)>>rng.IntN(8) {
		key, value := entryKey(first+n), []byte{byte(rng.Uint32())}
		if deletes {
			tx.Delete(m.Tables.Dirent, key)
			delete(m.live, string(key))
		} else {
			tx.Put(m.Tables.Dirent, key, value)
			m.live[string(key)] = string(value)
		}
	}
	m.publish(e, tx)
}

// publish adds the images that the snapshots need to tx, and publishes it.
func (m *model) publish(e *env.Env, tx *store.Tx) {
	if list := m.List(); list.Retains() {
		must(m.t, new(Recorder).Record(&m.Images, e, tx, list.Highest))
	}
	_, err := m.dev.Publish(tx)
	must(m.t, err)
}

func (m *model) cut() {
	epoch := m.List().Highest + 1
	m.Set(epoch, &Snapshot{Epoch: epoch, Slot: fid.Slot(epoch%200 + 1)})
	m.then[epoch] = maps.Clone(m.live)
}

func (m *model) sweep() {
	s := Sweep{Images: &m.Images, Epochs: m.List().Epochs, Highest: m.List().Highest}
	for done := false; !done; {
		e := env.New()
		tx := m.dev.Begin(e)
		var err error
		done, err = s.Step(tx, e)
		must(m.t, err)
		_, err = m.dev.Publish(tx)
		must(m.t, err)
	}
}

func (m *model) verify(rng *rand.Rand) {
	for _, s := range m.List().All {
		got, last, want := map[string]string{}, "", m.then[s.Epoch]
		must(m.t, m.View(s).Scan(env.New(), m.Tables.Dirent, entryKey(0), entryKey(2000), func(key, value []byte) bool {
			if string(key) <= last {
				m.t.Fatalf("epoch %d: %x follows %x", s.Epoch, key, last)
			}
			got[string(key)], last = string(value), string(key)
			return true
		}))
		if !maps.Equal(got, want) {
			m.t.Fatalf("epoch %d has %d entries, want %d others", s.Epoch, len(got), len(want))
		}
		key := entryKey(rng.IntN(1000))
		value, err := m.View(s).Get(env.New(), m.Tables.Dirent, key)
		if wanted, there := want[string(key)]; string(value) != wanted || errors.Is(err, store.ErrNotFound) == there {
			m.t.Fatalf("epoch %d, key %x: %x, %v; want %x", s.Epoch, key, value, err, wanted)
		}
	}
}

func TestViewsFollowAModel(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	m, rng := newModel(t), rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		switch epochs := m.List().Epochs; {
		case rng.IntN(2) == 0:
			m.change(rng)
		case len(epochs) < 1+rng.IntN(6):
			m.cut()
		case rng.IntN(2) == 0:
			m.Set(epochs[rng.IntN(len(epochs))], nil)
		default:
			m.sweep()
		}
		m.verify(rng)
	}
	for _, epoch := range slices.Clone(m.List().Epochs) {
		m.Set(epoch, nil)
	}
	m.sweep()
	for i, spec := range Specs() {
		must(t, m.dev.Scan(env.New(), m.Tables.First+store.Table(i), nil, nil, func(key, _ []byte) bool {
			t.Errorf("without snapshots the table %s has the key %x", spec.Name, key)
			return false
		}))
	}
}

// putFile sets a file's inode and one key of its data. With nil it deletes both.
func (m *model) putFile(f fid.FID, value []byte) {
	e := env.New()
	tx := m.dev.Begin(e)
	for table, key := range map[store.Table][]byte{m.Tables.Inode: f.AppendKey(nil), m.Tables.Data: dataKey(f)} {
		if value == nil {
			tx.Delete(table, key)
		} else {
			tx.Put(table, key, value)
		}
	}
	m.publish(e, tx)
}

func dataKey(f fid.FID) []byte { return append(f.AppendKey(nil), 0) }

// TestSnapshotsHoldOnlyTheDataOfTheirFiles: an old snapshot keeps no data of files that were made after it, and all of its own.
func TestSnapshotsHoldOnlyTheDataOfTheirFiles(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	m, rng := newModel(t), rand.New(rand.NewPCG(seed, 0))
	var files []fid.FID
	for step := range 400 {
		value, epochs := fmt.Append(nil, step), m.List().Epochs
		switch choice := rng.IntN(6); {
		case choice == 0 || len(files) == 0:
			files = append(files, fid.FID{Seq: fid.Root.Seq + 1, OID: uint32(step + 1)})
			fallthrough
		case choice == 1:
			f := files[len(files)-1]
			m.putFile(f, value)
			m.live[string(dataKey(f))] = string(value)
		case choice == 2:
			m.putFile(files[0], nil)
			delete(m.live, string(dataKey(files[0])))
			files = files[1:]
		case len(epochs) < 4:
			m.cut()
		default:
			m.Set(epochs[rng.IntN(len(epochs))], nil)
			m.sweep()
			m.verifyData()
		}
	}
}

// verifyData checks that each snapshot has its data, and that each image of data is some snapshot's.
func (m *model) verifyData() {
	read := map[[2]string]bool{}
	for _, s := range m.List().All {
		for key, want := range m.then[s.Epoch] {
			got, err := m.View(s).Get(env.New(), m.Tables.Data, []byte(key))
			if err != nil || string(got) != want {
				m.t.Fatalf("epoch %d, key %x: %q, %v; want %q", s.Epoch, key, got, err, want)
			}
			read[[2]string{key, want}] = true
		}
	}
	must(m.t, m.dev.Scan(env.New(), m.Images.coverOf(m.Tables.Data).Images, nil, nil, func(at, image []byte) bool {
		if key, epoch := SplitEpoch(at); !read[[2]string{string(key), string(image[1:])}] {
			m.t.Fatalf("none of the snapshots %v reads the image of %x from epoch %d", m.List().Epochs, key, epoch)
		}
		return true
	}))
}

// put sets one key. With an empty value it deletes the key.
func (m *model) put(table store.Table, key []byte, value string) {
	e := env.New()
	tx := m.dev.Begin(e)
	if value == "" {
		tx.Delete(table, key)
	} else {
		tx.Put(table, key, []byte(value))
	}
	m.publish(e, tx)
}

// expect checks the value that a key has in a snapshot. An empty one stands for none.
func (m *model) expect(epoch fid.Epoch, table store.Table, key []byte, want string) {
	m.t.Helper()
	got, err := m.View(&Snapshot{Epoch: epoch}).Get(env.New(), table, key)
	if string(got) != want || errors.Is(err, store.ErrNotFound) != (want == "") {
		m.t.Errorf("epoch %d, key %x: %q, %v; want %q", epoch, key, got, err, want)
	}
}

func TestSweepKeepsHomesForSnapshotsWithoutTheInode(t *testing.T) {
	m, key := newModel(t), fid.FID{Seq: fid.Root.Seq + 1, OID: 1}.AppendKey(nil)
	m.cut()
	m.put(m.Tables.Inode, key, "made after snapshot 1")
	m.cut()
	m.put(m.Tables.Homes(), key, "swapped after snapshot 2")
	m.Set(2, nil)
	m.sweep()
	m.expect(1, m.Tables.Homes(), key, "")
}

func TestSweepKeepsBothLivesOfAnInode(t *testing.T) {
	m, f := newModel(t), fid.FID{Seq: fid.Root.Seq + 1, OID: 1}
	for _, value := range [][]byte{[]byte("first"), nil, []byte("second")} {
		m.putFile(f, value)
		m.cut()
	}
	m.putFile(f, nil)
	m.Set(2, nil)
	m.sweep()
	m.expect(1, m.Tables.Data, dataKey(f), "first")
	m.expect(3, m.Tables.Data, dataKey(f), "second")
}

// TestSweepKeepsTheEntryOfARenamedFile: the age of its directory decides which snapshots read an entry.
func TestSweepKeepsTheEntryOfARenamedFile(t *testing.T) {
	m, dir := newModel(t), fid.FID{Seq: fid.Root.Seq + 1, OID: 1}
	inOld, inNew := entryKey(1), append(dir.AppendKey(nil), 'a')
	m.cut()
	m.put(m.Tables.Inode, dir.AppendKey(nil), "made after snapshot 1")
	m.put(m.Tables.Dirent, inNew, "file")
	m.cut()
	m.put(m.Tables.Dirent, inNew, "")
	m.put(m.Tables.Dirent, inOld, "file")
	m.sweep()
	m.expect(2, m.Tables.Dirent, inNew, "file")
	m.expect(2, m.Tables.Dirent, inOld, "")
	m.Set(2, nil)
	m.sweep()
	m.expect(1, m.Tables.Dirent, inOld, "")
}

// TestRepairedDamageStaysALoss: once a repair has forgotten damage, a missing image must not show the live value.
func TestRepairedDamageStaysALoss(t *testing.T) {
	m := newModel(t)
	m.cut()
	tx := m.dev.Begin(env.New())
	m.NoteDamage(tx, []store.Damage{{Table: ImagesName("dirent"), From: entryKey(10), To: entryKey(20)}})
	_, err := m.dev.Publish(tx)
	must(t, err)
	old := m.List().All[0]
	must(t, m.Load(m.dev, m.Tables))
	for _, c := range []struct {
		epoch fid.Epoch
		key   int
		want  error
	}{{old.Epoch, 15, ErrLost}, {old.Epoch, 20, store.ErrNotFound}, {old.Epoch + 1, 15, store.ErrNotFound}} {
		if _, err := m.View(&Snapshot{Epoch: c.epoch}).Get(env.New(), m.Tables.Dirent, entryKey(c.key)); !errors.Is(err, c.want) {
			t.Errorf("epoch %d, key %d: %v, want %v", c.epoch, c.key, err, c.want)
		}
	}
}
