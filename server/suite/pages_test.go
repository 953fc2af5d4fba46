package suite

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// pagesRun is how long each of these tests goes on.
const pagesRun = 1500 * time.Millisecond

// TestWritesOfTwoMountsShareAPage: each mount writes its own bytes of one page, one of them with a write that waits for another
// stripe's lock while the page's own is taken back. What a completed write has put there is seen by the other mount.
func TestWritesOfTwoMountsShareAPage(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		roots := m.folders(t)
		m.setstripe(t, filepath.Join(roots[0], "f"), 2, "64K")
		places := [2]int64{stripeBytes - 304, stripeBytes + 2704} // the first write begins on the other stripe
		watch := [2]int64{stripeBytes, stripeBytes + 2704}
		var done [2]atomic.Uint64
		var g sync.WaitGroup
		end := time.Now().Add(pagesRun)
		for i := range 2 {
			fd, err := unix.Open(filepath.Join(roots[i], "f"), unix.O_RDWR|unix.O_CLOEXEC, 0)
			must(t, err)
			defer unix.Close(fd)
			g.Go(func() {
				b, got := make([]byte, 1000), make([]byte, 8)
				for v := uint64(1); time.Now().Before(end); v++ {
					for at := 0; at < len(b); at += 8 {
						binary.LittleEndian.PutUint64(b[at:], v)
					}
					if _, err := unix.Pwrite(fd, b, places[i]); err != nil {
						t.Error(err)
						return
					}
					done[i].Store(v)
					for range 2 {
						least := done[1-i].Load()
						if n, err := unix.Pread(fd, got, watch[1-i]); err != nil || n < len(got) && least > 0 {
							t.Errorf("read on M%d: %d bytes, %v", i, n, err)
							return
						} else if have := binary.LittleEndian.Uint64(got); n == len(got) && have < least {
							t.Errorf("M%d reads %d, the other mount had written %d", i, have, least)
							return
						}
					}
				}
			})
		}
		g.Wait()
	})
}

// TestReadBesideATruncateSeesNoZeros: one mount truncates a file and writes it again from its start; another one, that reads
// meanwhile, sees what was written or the end, and never the zeros that its kernel fills pages with.
func TestReadBesideATruncateSeesNoZeros(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		roots := m.folders(t)
		m.setstripe(t, filepath.Join(roots[0], "f"), 2, "64K")
		full := bytes.Repeat([]byte{'x'}, stripeBytes+9000)
		writer, err := unix.Open(filepath.Join(roots[0], "f"), unix.O_RDWR|unix.O_CLOEXEC, 0)
		must(t, err)
		defer unix.Close(writer)
		reader, err := unix.Open(filepath.Join(roots[1], "f"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		must(t, err)
		defer unix.Close(reader)
		var over atomic.Bool
		var g sync.WaitGroup
		g.Go(func() {
			defer over.Store(true)
			rng := rand.New(rand.NewPCG(1, 1))
			for end := time.Now().Add(pagesRun); time.Now().Before(end); {
				_, err := unix.Pwrite(writer, full, 0)
				if err := errors.Join(err, unix.Ftruncate(writer, rng.Int64N(stripeBytes+9000))); err != nil {
					t.Error(err)
					return
				}
			}
		})
		rng := rand.New(rand.NewPCG(2, 2))
		buf := make([]byte, 6000)
		for !over.Load() {
			at := int64(stripeBytes - 9000 + rng.IntN(15000))
			n, err := unix.Pread(reader, buf, at)
			must(t, err)
			if i := bytes.IndexByte(buf[:n], 0); i >= 0 {
				t.Errorf("a read of %d bytes at %d has zeros from %d on", n, at, i)
				break
			}
		}
		g.Wait()
	})
}

// TestReadsOfAGrowingFileLeaveNoPages: of a file that another mount has open for writing the kernel caches no page: behind the old end it
// would hold zeros. Mappings of it work, and see what was there when they looked first; and the file is cached once nobody writes it.
func TestReadsOfAGrowingFileLeaveNoPages(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		if m.plain {
			t.Skip("a local file system has one cache")
		}
		dirs := m.folders(t)
		w, err := os.OpenFile(dirs[0]+"/f", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
		must(t, err)
		defer w.Close()
		want := ""
		cached := func(f *os.File) uint64 {
			var s unix.Cachestat_t
			must(t, unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &s, 0))
			return s.Cache
		}
		for i := range 20 {
			line := fmt.Sprintf("line %d of a file that grows\n", i)
			_, err := w.WriteString(line)
			must(t, err)
			want += line
			r, err := os.Open(dirs[1] + "/f")
			must(t, err)
			got, err := io.ReadAll(r)
			must(t, err)
			if n := cached(r); string(got) != want || n != 0 {
				t.Fatalf("after %d lines %d of %d bytes are read, %d pages are cached", i+1, len(got), len(want), n)
			}
			for _, kind := range []int{unix.MAP_SHARED, unix.MAP_PRIVATE} {
				b, err := unix.Mmap(int(r.Fd()), 0, len(want), unix.PROT_READ, kind)
				must(t, err)
				if string(b) != want {
					t.Fatalf("after %d lines a mapping (%d) shows %q", i+1, kind, b)
				}
				must(t, unix.Munmap(b))
			}
			must(t, r.Close())
		}
		must(t, w.Close())
		for end := time.Now().Add(10 * time.Second); ; {
			r, err := os.Open(dirs[1] + "/f")
			must(t, err)
			got, err := io.ReadAll(r)
			must(t, err)
			n := cached(r)
			must(t, r.Close())
			if string(got) != want {
				t.Fatalf("%d of %d bytes are read after the close", len(got), len(want))
			}
			if n != 0 {
				break
			}
			if time.Now().After(end) {
				t.Fatal("the file is not cached though nobody writes it")
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// TestAWriteBehindTheEndKeepsWhatOthersWroteThere: the kernel clears the page where it believes the file to end.
func TestAWriteBehindTheEndKeepsWhatOthersWroteThere(t *testing.T) {
	interleave(t, func(t *testing.T, files [2]*os.File) {
		const size = 47008
		for n, end := 2, time.Now().Add(pagesRun); time.Now().Before(end) && !t.Failed(); n += 3 {
			writeNumbered(t, files[1], n+1, size)
			writeNumbered(t, files[0], n, size)
			readNumbered(t, files[0], n, size)
			writeNumbered(t, files[0], n+2, size)
			readNumbered(t, files[0], n+1, size)
		}
	})
}

// TestTasksOfTwoMountsReadBackTheirRecords: a file grows by writes that go without locks, and reads are served under locks on their way back.
func TestTasksOfTwoMountsReadBackTheirRecords(t *testing.T) {
	interleave(t, func(t *testing.T, files [2]*os.File) {
		var g sync.WaitGroup
		var next atomic.Int64
		end := time.Now().Add(pagesRun)
		for _, f := range files {
			g.Go(func() {
				for time.Now().Before(end) && !t.Failed() {
					n := 100 + int(next.Add(1))
					writeNumbered(t, f, n, 1001)
					readNumbered(t, f, n, 1001)
				}
			})
		}
		g.Wait()
	})
}

// TestTasksReadAtTheEndWhileOthersOfTheirMountExtend: the kernel hears of a larger size while it clears pages behind the old one for a write.
func TestTasksReadAtTheEndWhileOthersOfTheirMountExtend(t *testing.T) {
	interleave(t, func(t *testing.T, files [2]*os.File) {
		var g sync.WaitGroup
		var next atomic.Int64
		end := time.Now().Add(pagesRun)
		for task := range 6 {
			g.Go(func() {
				for time.Now().Before(end) && !t.Failed() {
					n, other := 100+int(next.Add(1)), files[1-task%2]
					writeNumbered(t, files[task%2], n, 1001)
					if size, err := sizeSomehow(other, n); err != nil || size < int64(n+1)*1001 {
						t.Errorf("%s has %d bytes after record %d (%v)", other.Name(), size, n, err)
					}
					readNumbered(t, other, n, 1001)
				}
			})
		}
		g.Wait()
		t.Logf("%d records", next.Load())
	})
}

// sizeSomehow asks for a file's size in the nth of the ways by which the kernel learns it, or leaves that to the next read.
func sizeSomehow(f *os.File, n int) (int64, error) {
	var st unix.Stat_t
	var err error
	switch n % 4 {
	case 0:
		err = unix.Fstat(int(f.Fd()), &st)
	case 1:
		err = unix.Stat(f.Name(), &st)
	case 2:
		return f.Seek(0, io.SeekEnd)
	case 3:
		return math.MaxInt64, nil
	}
	return st.Size, err
}

// interleave opens one new file on two mounts.
func interleave(t *testing.T, run func(*testing.T, [2]*os.File)) {
	coherent(t, func(t *testing.T, m *mounts) {
		var files [2]*os.File
		for i, root := range m.folders(t)[:2] {
			f, err := os.OpenFile(filepath.Join(root, "f"), os.O_RDWR|os.O_CREATE, 0o644)
			must(t, err)
			defer f.Close()
			files[i] = f
		}
		run(t, files)
	})
}

func numberedRecord(n, size int) []byte { return bytes.Repeat([]byte{byte(1 + n%255)}, size) }

func writeNumbered(t *testing.T, f *os.File, n, size int) {
	if _, err := f.WriteAt(numberedRecord(n, size), int64(n*size)); err != nil {
		t.Error(err)
	}
}

func readNumbered(t *testing.T, f *os.File, n, size int) {
	got := make([]byte, size)
	if _, err := f.ReadAt(got, int64(n*size)); err != nil || !bytes.Equal(got, numberedRecord(n, size)) {
		t.Errorf("record %d on %s has %d zeros (%v)", n, f.Name(), bytes.Count(got, []byte{0}), err)
	}
}

// TestMappingsOfTwoMountsShareAPage: each stores into its own bytes, and the kernels write whole pages back.
func TestMappingsOfTwoMountsShareAPage(t *testing.T) {
	interleave(t, func(t *testing.T, files [2]*os.File) {
		count := size(120, 300) // on the MDT, and behind it
		const size = 1001
		must(t, files[0].Truncate(int64(size*count)))
		var g sync.WaitGroup
		var next atomic.Int64
		for _, f := range files {
			st, err := f.Stat()
			must(t, err)
			b, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			must(t, err)
			g.Go(func() {
				defer unix.Munmap(b)
				for n := int(next.Add(1)); n < count; n = int(next.Add(1)) {
					copy(b[n*size:], numberedRecord(n, size))
					if _, err := f.Stat(); errors.Join(err, unix.Msync(b, unix.MS_SYNC)) != nil {
						t.Errorf("record %d is not stored", n)
					}
				}
			})
		}
		g.Wait()
		for n := 1; n < count && !t.Failed(); n++ {
			readNumbered(t, files[n%2], n, size)
		}
	})
}

// TestMappingsShareAPageWithoutObjects: a file is sized, and then mapped by all. A truncate gives objects only to the component of the last byte.
func TestMappingsShareAPageWithoutObjects(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		const at, length = 1 << 20, 1 << 30
		roots := m.folders(t)
		for round := range 8 {
			name := fmt.Sprint("/f", round)
			must(t, errors.Join(os.WriteFile(roots[0]+name, nil, 0o644), os.Truncate(roots[0]+name, length)))
			reader, err := os.Open(roots[0] + name)
			must(t, err)
			defer reader.Close()
			got := make([]byte, 2)
			if round%2 == 1 { // The page is there before the first writer.
				_, err = reader.ReadAt(got, at)
				must(t, err)
			}
			var pages [2][]byte
			for i := range pages {
				f, err := os.OpenFile(roots[i]+name, os.O_RDWR, 0)
				must(t, err)
				defer f.Close()
				pages[i], err = unix.Mmap(int(f.Fd()), at, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
				must(t, err)
				defer unix.Munmap(pages[i])
				pages[i][i] = 'a' + byte(i)
			}
			must(t, errors.Join(unix.Msync(pages[round/2%2], unix.MS_SYNC), unix.Msync(pages[1-round/2%2], unix.MS_SYNC)))
			if _, err := reader.ReadAt(got, at); err != nil || string(got)+string(pages[0][:2])+string(pages[1][:2]) != "ababab" {
				t.Errorf("round %d: the two stores read as %q (%v), in the mappings as %q and %q", round, got, err, pages[0][:2], pages[1][:2])
			}
		}
	})
}

// TestMappingsFillAHoleTogether: both go on storing into the same pages while the component gets its objects.
func TestMappingsFillAHoleTogether(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		const at, length = 1 << 20, 1 << 20 // more dirty pages than the kernel has requests under way
		roots := m.folders(t)
		for round := range size(1, 50) {
			name := fmt.Sprint("/f", round)
			must(t, errors.Join(os.WriteFile(roots[0]+name, nil, 0o644), os.Truncate(roots[0]+name, 1<<30)))
			var tasks []func() error
			for i := range 2 {
				f, err := os.OpenFile(roots[i]+name, os.O_RDWR, 0)
				must(t, err)
				defer f.Close()
				b, err := unix.Mmap(int(f.Fd()), at, length, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
				must(t, err)
				defer unix.Munmap(b)
				tasks = append(tasks, func() (err error) {
					for place := i; place < 8 && err == nil; place += 2 {
						for n := place; n < length; n += 8 {
							b[n] = 'x'
						}
						err = unix.Msync(b[:4096], unix.MS_SYNC)
					}
					return errors.Join(err, unix.Msync(b, unix.MS_SYNC))
				})
			}
			together(t, 5*time.Minute, tasks...) // On one emulated processor the mounts take the pages from each other for a minute or more.
			wantFar(t, roots[2]+name, strings.Repeat("x", length), "filled by two")
		}
	})
}

// TestReadersDoNotKeepMappedPagesOut: reads that wait for the objects of a hole take all of the kernel's places for requests in the background. The
// pages that have to be written before there are objects need one too. The reads of a single page cannot be failed to make room.
func TestReadersDoNotKeepMappedPagesOut(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		const at, length, readers, single, apart = 1 << 20, 8 << 20, 700, 100, 1 << 20
		roots := m.folders(t)
		must(t, errors.Join(os.WriteFile(roots[0]+"/f", nil, 0o644), os.Truncate(roots[0]+"/f", 1<<30)))
		f, err := os.OpenFile(roots[0]+"/f", os.O_RDWR, 0)
		must(t, err)
		defer f.Close()
		b, err := unix.Mmap(int(f.Fd()), at, length, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err)
		defer unix.Munmap(b)
		copy(b, strings.Repeat("x", length))
		var tasks []func() error
		for i := range readers {
			f, err := os.Open(f.Name()) // with a read-ahead of its own
			must(t, err)
			defer f.Close()
			tasks = append(tasks, func() error {
				got := make([]byte, 16<<10)
				if i < single {
					got = got[:4096]
				}
				if _, err := f.ReadAt(got, int64(32<<20+i*apart)); err != nil || strings.Trim(string(got), "\x00") != "" {
					return fmt.Errorf("reader %d has no zeros (%v)", i, err)
				}
				return nil
			})
		}
		must(t, unix.SyncFileRange(int(f.Fd()), at, 4096, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER))
		together(t, time.Minute, tasks...)
		must(t, f.Sync())
		wantFar(t, roots[1]+"/f", strings.Repeat("x", length), "filled beside readers")
	})
}

// TestOneSynchronousWriteReachesTheDisk: past its pages the kernel leaves RWF_DSYNC to the file system.
func TestOneSynchronousWriteReachesTheDisk(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		roots := m.folders(t)
		m.setstripe(t, roots[0]+"/f", 1, "1M")
		for i, flags := range []int{unix.O_RDWR, unix.O_RDWR, unix.O_WRONLY | unix.O_APPEND} {
			fd, err := unix.Open(roots[i]+"/f", flags|unix.O_CLOEXEC, 0)
			must(t, err)
			defer unix.Close(fd)
			before, _ := m.lctlOfAll(t, "get_param", "obdfilter.*.sync_count")
			_, err = unix.Pwritev2(fd, [][]byte{[]byte("record")}, 0, unix.RWF_DSYNC)
			must(t, err)
			if after, err := m.lctlOfAll(t, "get_param", "obdfilter.*.sync_count"); err != nil || after == before {
				t.Errorf("writer %d: no OST has synced: %s (%v)", i, after, err)
			}
		}
	})
}

// TestDropsUndoNoWrite: pages are dropped that a write has filled and not sent yet, and a reader fills them with the bytes of before.
func TestDropsUndoNoWrite(t *testing.T) {
	for name, drop := range map[string]func(here, there string) error{
		"an open past the pages": func(here, _ string) error {
			f, err := os.OpenFile(here, os.O_WRONLY|os.O_APPEND, 0)
			return errors.Join(err, f.Close())
		},
		"a mapping of such a handle": func(here, _ string) error {
			f, err := os.OpenFile(here, os.O_RDWR|os.O_APPEND, 0)
			b, failed := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ, unix.MAP_SHARED)
			return errors.Join(err, failed, unix.Munmap(b), f.Close())
		},
		"a read by another mount": func(_, there string) error { _, err := os.ReadFile(there); return err },
	} {
		t.Run(name, func(t *testing.T) {
			coherent(t, func(t *testing.T, m *mounts) {
				roots := m.folders(t)
				readBack(t, roots[0]+"/f", func() error { return drop(roots[0]+"/f", roots[1]+"/f") })
			})
		})
	}
}

// readBack overwrites a new file again and again and reads it back, beside another reader and drop.
func readBack(t *testing.T, path string, drop func() error) {
	f, err := os.Create(path)
	must(t, err)
	defer f.Close()
	var over atomic.Bool
	beside := func(step func() error) func() error {
		return func() (err error) {
			for err == nil && !over.Load() {
				err = step()
			}
			return err
		}
	}
	const length = 256<<10 - 100 // It ends within a page.
	got, seen := make([]byte, length), make([]byte, length)
	_, err = f.Write(make([]byte, 2*length))
	must(t, err)
	together(t, 10*time.Minute, func() error {
		defer over.Store(true)
		for i, began := 0, time.Now(); time.Since(began) < time.Duration(size(2, 60))*time.Second; i++ {
			want := bytes.Repeat([]byte{byte(i)}, length)
			_, err := f.WriteAt(want, 0)
			if _, failed := f.ReadAt(got, 0); err != nil || failed != nil || !bytes.Equal(got, want) {
				return fmt.Errorf("write %d is not read back (%v, %v)", i, err, failed)
			}
		}
		return nil
	}, beside(func() error { _, err := f.ReadAt(seen, 0); return err }), beside(drop))
}
