package boltdev

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

// scattered is a device with one scattered table of some 500 pages, and what it has to hold.
type scattered struct {
	*testing.T
	d      *Device
	model  map[string]string
	random *rand.Rand
}

const scatteredKeys = 1500

func scatteredKey(i int) []byte { return fmt.Appendf(nil, "%05d", i) }

func newScattered(t *testing.T) *scattered {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	s := &scattered{T: t, model: map[string]string{}, random: rand.New(rand.NewPCG(seed, 0))}
	s.d = s.open(t.TempDir(), false)
	for range 4 {
		s.publish(scatteredKeys)
		s.commit()
	}
	return s
}

func (s *scattered) must(err error) {
	if s.Helper(); err != nil {
		s.Fatal(err)
	}
}

func (s *scattered) open(dir string, readOnly bool) *Device {
	d, err := Open(Options{Dir: dir, Specs: []store.Spec{{Name: "names", Scattered: true}}, Reserve: 1, CommitInterval: time.Hour, ReadOnly: readOnly})
	s.must(err)
	s.Cleanup(func() { _ = d.Close() })
	return d
}

// publish makes random puts, some of them empty, and deletes.
func (s *scattered) publish(count int) {
	tx := s.d.Begin(env.New())
	for range count {
		key := scatteredKey(s.random.IntN(scatteredKeys))
		if n := s.random.IntN(6); n == 5 {
			tx.Delete(0, key)
			delete(s.model, string(key))
		} else {
			value := bytes.Repeat(binary.BigEndian.AppendUint64(nil, s.random.Uint64()), 40*n)
			tx.Put(0, key, value)
			s.model[string(key)] = string(value)
		}
	}
	_, err := s.d.Publish(tx)
	s.must(err)
}

func (s *scattered) commit()      { s.must(s.d.WaitCommitted(s.Context(), s.d.Last())) }
func (s *scattered) waiting() int { return len(s.d.readers.current.Load().tables[0].backlog) }

// fallBehind commits more than a sweep takes.
func (s *scattered) fallBehind() {
	s.publish(600)
	if s.commit(); s.waiting() == 0 {
		s.Fatal("there is no backlog")
	}
}

// scans holds a scan against a model, from the start and from a random key.
func (s *scattered) scans(model map[string]string, scan func(from []byte, fn func(k, v []byte) bool) error) {
	s.Helper()
	keys := slices.Sorted(maps.Keys(model))
	for _, from := range [][]byte{nil, scatteredKey(s.random.IntN(scatteredKeys))} {
		i, _ := slices.BinarySearch(keys, string(from))
		s.must(scan(from, func(k, v []byte) bool {
			if i == len(keys) || keys[i] != string(k) || model[keys[i]] != string(v) {
				s.Fatalf("a scan from %q has a wrong %q", from, k)
			}
			i++
			return true
		}))
		if i != len(keys) {
			s.Fatalf("a scan from %q lacks %q", from, keys[i])
		}
	}
}

func (s *scattered) holds(d *Device) {
	s.Helper()
	e := env.New()
	s.scans(s.model, func(from []byte, fn func(k, v []byte) bool) error { return d.Scan(e, 0, from, nil, fn) })
	for i := range scatteredKeys {
		e.Reset()
		want, there := s.model[string(scatteredKey(i))]
		if got, err := d.Get(e, 0, scatteredKey(i)); string(got) != want || there != (err == nil) {
			s.Fatalf("key %d has a wrong value: %v", i, err)
		}
	}
}

// image is what a crash would leave now.
func (s *scattered) image() string {
	dir, b := s.TempDir(), make([]byte, s.d.dbBytes.Load())
	_, err := s.d.file.ReadAt(b, 0)
	s.must(errors.Join(err, os.WriteFile(dir+"/"+dbName, b, 0o600), os.Mkdir(dir+"/"+objectsName, 0o700)))
	return dir
}

func TestBacklogSurvivesACrashAfterEachCommit(t *testing.T) {
	rounds, restartEvery := 24, 8
	if testing.Short() {
		rounds, restartEvery = 6, 3
	}
	s := newScattered(t)
	s.fallBehind()
	for round := range rounds {
		before := maps.Clone(s.model)
		s.must(s.d.Snapshot(func(v store.View) error {
			s.publish(1 << s.random.IntN(11))
			s.holds(s.d)
			s.commit()
			s.scans(before, func(from []byte, fn func(k, v []byte) bool) error { return v.Scan(0, from, fn) })
			return nil
		}))
		goOn := (round+1)%restartEvery == 0
		d := s.open(s.image(), !goOn)
		if s.holds(d); goOn {
			s.d, d = d, s.d
		}
		s.must(d.Close())
	}
	for round := 0; s.waiting() > 0; round++ {
		if s.publish(1); round > 50 {
			t.Fatal("small commits do not end the backlog")
		}
		s.commit()
	}
	d := s.open(s.image(), true)
	if s.holds(d); d.journalBytes.Load() != 0 {
		t.Fatal("a journal is left without a backlog")
	}
}

func TestBacklogIsInBackupsAndCompactions(t *testing.T) {
	s := newScattered(t)
	meanwhile := func() func(int64) {
		once := sync.OnceFunc(func() { s.publish(600); s.commit() })
		return func(int64) { once() }
	}
	s.fallBehind()
	file, dir := t.TempDir()+"/backup", t.TempDir()
	_, err := s.d.Backup(t.Context(), BackupOptions{Path: file, Progress: meanwhile()})
	s.must(err)
	_, err = Restore(file, dir, nil)
	s.must(err)
	s.holds(s.open(dir, false))
	s.fallBehind()
	_, err = s.d.Compact(t.Context(), meanwhile())
	s.must(err)
	s.holds(s.d)
	s.fallBehind()
	s.holds(s.open(s.image(), true))
}

// Each commit gives all keys one number. A reader with the backlog of one commit and the bucket of another would see two.
func TestBacklogMatchesItsReadersDatabase(t *testing.T) {
	s := newScattered(t)
	var readers sync.WaitGroup
	var over atomic.Bool
	defer readers.Wait()
	defer over.Store(true)
	read := func(v store.View) error {
		committed := v.(*committedView).r.committed
		return v.Scan(0, nil, func(key, value []byte) bool {
			if n := binary.BigEndian.Uint64(value); n != uint64(committed) {
				t.Errorf("%s is of %#x in a snapshot of %#x", key, n, committed)
			}
			return !t.Failed()
		})
	}
	rounds := 12
	if testing.Short() {
		rounds = 6
	}
	for round := range rounds {
		tx, value := s.d.Begin(env.New()), make([]byte, 600)
		for i := range scatteredKeys {
			tx.Put(0, scatteredKey(i), value, 0)
		}
		_, err := s.d.Publish(tx)
		s.must(err)
		if s.commit(); s.waiting() == 0 {
			t.Fatal("there is no backlog")
		}
		if round == 0 {
			readers.Go(func() {
				for !over.Load() && !t.Failed() && s.d.Snapshot(read) == nil {
					runtime.Gosched()
				}
			})
		} else if round%4 == 0 {
			_, err := s.d.Compact(t.Context(), nil)
			s.must(err)
		}
	}
}

// The keys that a missing piece may have changed are damaged, not outdated. The others stay.
func TestJournalWithoutAPiece(t *testing.T) {
	s := newScattered(t)
	s.fallBehind()
	s.d.writeMu.Lock()
	s.must(s.d.updateLocked(func(w *writer) error {
		return w.putRecord(journalOf("names"), string(pieceKey(s.d.Last(), 9*pieceBytes)), nil)
	}))
	s.d.writeMu.Unlock()
	s.must(s.d.Close())
	for _, readOnly := range []bool{true, false} {
		d, damaged := s.open(s.d.o.Dir, readOnly), 0
		for i := range scatteredKeys {
			want, there := s.model[string(scatteredKey(i))]
			if got, err := d.Get(env.New(), 0, scatteredKey(i)); errors.Is(err, store.ErrDamaged) {
				damaged++
			} else if string(got) != want || there != (err == nil) {
				t.Fatalf("key %d has a wrong value: %v", i, err)
			}
		}
		if damaged == 0 || damaged > scatteredKeys/10 || len(d.Damaged()) == 0 {
			t.Errorf("%d keys are damaged: %v", damaged, d.Damaged())
		}
		s.must(d.Close())
	}
}

func FuzzChanges(f *testing.F) {
	const golden = "\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x00\x11\x00\x01\x01kv"
	if c, rest := decodeChanges([]byte(golden), 7); len(rest) > 0 || string(c[0].key()) != "k" || string(c[0].value()) != "v" {
		f.Fatal(c, rest)
	}
	f.Add([]byte(golden))
	f.Fuzz(func(t *testing.T, b []byte) {
		changes, _ := decodeChanges(b, 7)
		for i, c := range changes {
			if at, _ := changes.search(c.key()); at != i || len(c.value()) > len(b) {
				t.Fatalf("change %d is found at %d", i, at)
			}
		}
	})
}

// BenchmarkHashedNames looks for a random key and puts it, among half a million and in commits of 5,000: creates in a large folder.
func BenchmarkHashedNames(b *testing.B) {
	for _, on := range []bool{false, true} {
		b.Run(fmt.Sprintf("scattered=%v", on), func(b *testing.B) {
			d, err := Open(Options{Dir: b.TempDir(), Specs: []store.Spec{{Name: "names", Scattered: on}}, TxgMaxOps: 5000, CommitInterval: time.Hour})
			if err != nil {
				b.Fatal(err)
			}
			defer d.Close()
			e, key, value := env.New(), make([]byte, 24), make([]byte, 44)
			put := func(hash uint64) {
				e.Reset()
				binary.BigEndian.PutUint64(key[16:], hash)
				_, _ = d.Get(e, 0, key)
				tx := d.Begin(e)
				tx.Put(0, key, value)
				if _, err := d.Publish(tx); err != nil || d.Throttle(b.Context(), false) != nil {
					b.Fatal(err, d.Err())
				}
			}
			cpu := func() int64 {
				var t unix.Timespec
				if err := errors.Join(d.WaitCommitted(b.Context(), d.Last()), unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t)); err != nil {
					b.Fatal(err)
				}
				return t.Nano()
			}
			for i := range uint64(1 << 19) {
				put(i << 45)
			}
			before := cpu()
			b.ReportAllocs()
			for b.Loop() {
				put(rand.Uint64())
			}
			b.ReportMetric(float64(cpu()-before)/float64(b.N), "cpu-ns/op")
		})
	}
}
