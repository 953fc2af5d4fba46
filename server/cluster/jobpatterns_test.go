//go:build !race

package cluster_test

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// job is the process of one row of jobBudgets. It uses plain descriptors, since the runtime's poller would send requests of its own.
type job struct {
	t           *testing.T
	here, there string
	marks       *os.File
}

// settle has both mounts send what they have put off, such as the size of a closed file. Otherwise a timer sends it, before or after the
// job's next call.
func (j *job) settle() {
	for _, mount := range []string{j.there, j.here} {
		_, err := unix.Getxattr(mount, virtual.Sync, make([]byte, 64))
		must(j.t, err)
	}
}

// counted runs the part of the job that counts.
func (j *job) counted(part func()) {
	j.settle()
	j.countedAtOnce(part)
}

// countedAtOnce is counted for a pattern that is about what a mount has put off.
func (j *job) countedAtOnce(part func()) {
	mark := func() {
		b := make([]byte, 1)
		_, err := j.marks.Write(b)
		must(j.t, err)
		_, err = io.ReadFull(os.Stdin, b)
		must(j.t, err)
	}
	mark()
	part()
	mark()
}

func (j *job) open(mount, name string, flags int) int {
	fd, err := unix.Open(filepath.Join(mount, name), flags, 0o644)
	must(j.t, err)
	return fd
}

// write fills a file from its start, and closes it.
func (j *job) write(mount, name string, size int) {
	fd := j.open(mount, name, unix.O_WRONLY|unix.O_CREAT)
	for left := size; left > 0; left -= mib {
		_, err := unix.Write(fd, stepData(min(left, mib)))
		must(j.t, err)
	}
	must(j.t, unix.Close(fd))
}

// dataSet makes the file f on the other mount.
func (j *job) dataSet(size int) {
	j.write(j.there, "f", size)
	j.awaitWriterGone()
}

// awaitWriterGone follows the other mount's close of the file f. The kernel sends RELEASE only after close(2) has returned.
func (j *job) awaitWriterGone() {
	value := make([]byte, 4096)
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		n, err := unix.Getxattr(filepath.Join(j.here, "f"), virtual.Why, value)
		must(j.t, err)
		var why virtual.Caching
		must(j.t, json.Unmarshal(value[:n], &why))
		j.settle()
		if why.WriterCount == 0 {
			return
		}
	}
	j.t.Fatal("the file still has a writer")
}

// pass reads a file of so many bytes in order, 4 KiB at a time.
func (j *job) pass(fd, size int) {
	b := make([]byte, 4096)
	for off := 0; off < size; off += len(b) {
		n, err := unix.Pread(fd, b, int64(off))
		if n != min(len(b), size-off) || err != nil || b[n-1] != 'x' {
			j.t.Fatalf("%d bytes at %d: %v", n, off, err)
		}
	}
}

func (j *job) read(mount, name string, size int) {
	fd := j.open(mount, name, unix.O_RDONLY)
	j.pass(fd, size)
	must(j.t, unix.Close(fd))
}

func (j *job) mapping(mount, name string, size, flags int) []byte {
	protection := unix.PROT_READ
	if flags == unix.O_RDWR {
		protection |= unix.PROT_WRITE
	}
	b, err := unix.Mmap(j.open(mount, name, flags), 0, size, protection, unix.MAP_SHARED)
	must(j.t, err)
	return b
}

func (j *job) load(mapping []byte, off int) {
	if mapping[off] != 'x' {
		j.t.Fatalf("byte %d is %d", off, mapping[off])
	}
}

func (j *job) readAfterClose() {
	const size = 8 * mib
	j.write(j.there, "f", size)
	j.countedAtOnce(func() { j.read(j.here, "f", size) })
}

func (j *job) readBesideIdleWriter() {
	const size = 8 * mib
	j.dataSet(size)
	j.open(j.there, "f", unix.O_RDWR)
	j.read(j.here, "f", size)
	j.counted(func() { j.read(j.here, "f", size) })
}

func (j *job) readAfterUnusedHandle() {
	const size = 4 * mib
	j.dataSet(size)
	j.open(j.there, "f", unix.O_RDWR)
	j.read(j.here, "f", size)
	j.counted(func() {
		must(j.t, unix.Close(j.open(j.here, "f", unix.O_RDWR)))
		j.read(j.here, "f", size)
	})
}

func (j *job) readThroughWritableHandle() {
	const size = 4 * mib
	j.dataSet(size)
	j.open(j.there, "f", unix.O_RDWR)
	fd := j.open(j.here, "f", unix.O_RDWR)
	j.pass(fd, size)
	j.counted(func() { j.pass(fd, size) })
}

// readFieldsOfMirrors reads a few bytes at a time from one page, in no order and past the page cache.
func (j *job) readFieldsOfMirrors() {
	mirrored := layout.Plain(1, mib)
	mirrored.Components[0].Mirrors = []layout.Mirror{{ID: 1}, {ID: 2}}
	must(j.t, unix.Setxattr(j.there, virtual.Layout, mirrored.Append(nil), 0))
	j.dataSet(mib)
	j.open(j.there, "f", unix.O_RDWR)
	fd := j.open(j.here, "f", unix.O_RDWR)
	j.counted(func() {
		for _, field := range rand.New(rand.NewPCG(1, 1)).Perm(256) {
			_, err := unix.Pread(fd, make([]byte, 8), int64(mib-4096+16*field))
			must(j.t, err)
		}
	})
}

// readRecords reads every fourth record of a file, as a task of IO500's ior-hard does.
func (j *job) readRecords() {
	const record, stride, records = 47008, 4 * 47008, 200
	single := layout.Plain(1, mib) // With more objects, the count would depend on when their locks arrive.
	must(j.t, unix.Setxattr(j.there, virtual.Layout, single.Append(nil), 0))
	j.dataSet(records * stride)
	fd := j.open(j.here, "f", unix.O_RDONLY)
	b := make([]byte, record)
	j.counted(func() {
		for offset := int64(record); offset < records*stride; offset += stride {
			if n, err := unix.Pread(fd, b, offset); n != record || b[0] != 'x' || b[n-1] != 'x' {
				j.t.Fatalf("%d bytes at %d: %v", n, offset, err)
			}
		}
	})
}

// sampleOffset spreads the samples over a file of 32 MiB, in no order.
func sampleOffset(sample int) int { return mib + sample*7%16*(2*mib-4096) }

func (j *job) sampleMapping() {
	j.dataSet(32 * mib)
	mapping := j.mapping(j.here, "f", 32*mib, unix.O_RDONLY)
	j.counted(func() {
		for sample := range 16 {
			j.load(mapping, sampleOffset(sample))
		}
	})
}

func (j *job) sampleWritableMappings() {
	j.dataSet(32 * mib)
	mappings := [][]byte{j.mapping(j.there, "f", 32*mib, unix.O_RDWR), j.mapping(j.here, "f", 32*mib, unix.O_RDWR)}
	j.counted(func() {
		for sample := range 4 * 16 { // Each mount has its own samples, and reads them four times.
			j.load(mappings[sample%2], sampleOffset(sample))
		}
	})
}

// sampleAfterWriterLeft has a writable mapping whose file no other mount may write any more. It leaves a reader its pages.
func (j *job) sampleAfterWriterLeft() {
	const size = 4 * mib
	j.dataSet(size)
	writer := j.open(j.there, "f", unix.O_RDWR)
	mapping := j.mapping(j.here, "f", size, unix.O_RDWR)
	must(j.t, unix.Close(writer))
	j.awaitWriterGone()
	j.open(j.here, "f", unix.O_RDONLY)
	reader := j.open(j.there, "f", unix.O_RDONLY)
	j.load(mapping, 2*mib) // The former writer loses its write lock.
	j.pass(reader, size)
	j.load(mapping, 3*mib)
	j.counted(func() { j.pass(reader, size) })
}

func (j *job) keepPagesBusy() {
	const size = 4 * mib
	j.dataSet(size)
	mapping := j.mapping(j.here, "f", size, unix.O_RDONLY)
	touch := func() {
		for off := 0; off < size; off += 4096 {
			j.load(mapping, off)
		}
	}
	touch()
	j.counted(func() {
		for range 8 { // Twice the age at which an unused lock goes.
			time.Sleep(400 * time.Millisecond)
			touch()
		}
	})
}

func (j *job) probeMissingNames() {
	must(j.t, unix.Mkdir(filepath.Join(j.there, "lib"), 0o755))
	probe := func() {
		for i := range 50 {
			if err := unix.Access(filepath.Join(j.here, "lib", fmt.Sprint(i, ".so")), unix.F_OK); err != unix.ENOENT {
				j.t.Fatal(err)
			}
		}
	}
	probe()
	probe()
	j.write(j.here, "lib/own", 0) // A mount's own changes leave the other names absent.
	must(j.t, unix.Fsync(j.open(j.here, "lib", unix.O_RDONLY)))
	j.counted(probe)
}

func (j *job) readOwnSmallFiles() {
	const files = 20
	must(j.t, unix.Mkdir(filepath.Join(j.here, "build"), 0o755))
	for file := range files {
		j.write(j.here, fmt.Sprint("build/", file), 4096)
	}
	j.counted(func() {
		entries, err := os.ReadDir(filepath.Join(j.here, "build"))
		if err != nil || len(entries) != files {
			j.t.Fatal(len(entries), err)
		}
		for _, entry := range entries {
			j.read(j.here, "build/"+entry.Name(), 4096)
		}
	})
}

func (j *job) statBelowBusyParent() {
	must(j.t, os.MkdirAll(filepath.Join(j.there, "project/data"), 0o755))
	j.write(j.there, "project/data/f", 0)
	stat := func() { must(j.t, unix.Stat(filepath.Join(j.here, "project/data/f"), new(unix.Stat_t))) }
	stat()
	j.counted(func() {
		for round := range 4 {
			j.write(j.there, fmt.Sprint("project/log", round), 0)
			for range 500 {
				stat()
			}
		}
	})
}

// statAfterEachWrite does what netCDF's classic format does.
func (j *job) statAfterEachWrite() {
	const record = 8192
	fd := j.open(j.here, "f", unix.O_RDWR|unix.O_CREAT)
	j.counted(func() {
		for size := int64(record); size <= 200*record; size += record {
			_, err := unix.Write(fd, stepData(record))
			must(j.t, err)
			var st unix.Stat_t
			if err := unix.Fstat(fd, &st); err != nil || st.Size != size {
				j.t.Fatalf("%d bytes instead of %d: %v", st.Size, size, err)
			}
		}
	})
}

func (j *job) reopenSharedLog() {
	j.write(j.here, "log", 32*mib)
	j.counted(func() {
		for line := range 100 {
			fd := j.open([]string{j.here, j.there}[line%2], "log", unix.O_WRONLY|unix.O_APPEND)
			_, err := unix.Write(fd, []byte("a line\n"))
			must(j.t, err)
			must(j.t, unix.Close(fd))
		}
	})
}

func (j *job) appendToSharedLog() {
	wide := layout.Plain(4, mib)
	must(j.t, unix.Setxattr(j.here, virtual.Layout, wide.Append(nil), 0))
	j.write(j.here, "log", 8*mib)
	logs := []int{j.open(j.here, "log", unix.O_WRONLY|unix.O_APPEND), j.open(j.there, "log", unix.O_WRONLY|unix.O_APPEND)}
	j.counted(func() {
		for line := range 100 {
			_, err := unix.Write(logs[line%2], []byte("a line\n"))
			must(j.t, err)
		}
	})
}

func (j *job) readOwnFiles() {
	must(j.t, unix.Mkdir(filepath.Join(j.here, "stage"), 0o755))
	sizeOf := func(file int) int { return []int{4096, 2 * mib}[file/100] }
	const files = 104
	for file := range files {
		j.write(j.here, fmt.Sprint("stage/", file), sizeOf(file))
	}
	must(j.t, unix.Fsync(j.open(j.here, "stage", unix.O_RDONLY)))
	j.counted(func() {
		entries, err := os.ReadDir(filepath.Join(j.here, "stage"))
		if err != nil || len(entries) != files {
			j.t.Fatal(len(entries), err)
		}
		for file := range files {
			j.read(j.here, fmt.Sprint("stage/", file), sizeOf(file))
		}
	})
}

func (j *job) createBesideLargeFiles() {
	must(j.t, unix.Mkdir(filepath.Join(j.there, "old"), 0o755))
	must(j.t, unix.Mkdir(filepath.Join(j.here, "new"), 0o755))
	j.write(j.here, "new/first", 2*mib)
	j.write(j.here, "old/first", 0) // It waits for the data, which tells the mount that it has neighbours.
	j.write(j.here, "new/second", 2*mib)
	j.countedAtOnce(func() { j.write(j.here, "old/second", 0) })
}

func (j *job) createAfterVisit() {
	must(j.t, unix.Mkdir(filepath.Join(j.here, "out"), 0o755))
	j.write(j.here, "out/first", 4096)
	j.read(j.there, "out/first", 4096)
	j.createOutputs()
}

func (j *job) createInForeignDirectory() {
	must(j.t, unix.Mkdir(filepath.Join(j.there, "out"), 0o755))
	j.write(j.there, "out/first", 4096)
	j.createOutputs()
}

// createOutputs adds files to the directory out. Its earlier name, and a later one from the other mount, must not count as absent.
func (j *job) createOutputs() {
	j.counted(func() {
		for file := range 100 {
			j.write(j.here, fmt.Sprint("out/", file), 0)
		}
	})
	j.read(j.here, "out/first", 4096)
	j.write(j.there, "out/last", 4096)
	j.read(j.here, "out/last", 4096)
}

// passFilesOn has one mount create files, each of which the other reads and removes at once.
func (j *job) passFilesOn() {
	const exclusive = unix.O_WRONLY | unix.O_CREAT | unix.O_EXCL
	runtime.LockOSThread() // The mount learns what each thread does.
	must(j.t, unix.Mkdir(filepath.Join(j.here, "queue"), 0o755))
	pass := func(first, count int) {
		for file := range count {
			name := fmt.Sprint("queue/", first+file)
			fd := j.open(j.here, name, exclusive)
			_, err := unix.Write(fd, stepData(4096))
			must(j.t, err)
			must(j.t, unix.Close(fd))
			j.read(j.there, name, 4096)
			must(j.t, unix.Unlink(filepath.Join(j.there, name)))
		}
	}
	pass(0, 20)
	j.counted(func() { pass(20, 100) })

	j.write(j.there, "queue/taken", 4096)
	if _, err := unix.Open(filepath.Join(j.here, "queue/taken"), exclusive, 0o644); err != unix.EEXIST {
		j.t.Errorf("the exclusive create of another host's file gives %v", err)
	}
	j.read(j.here, "queue/taken", 4096)
}
