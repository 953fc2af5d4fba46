package suite

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
	"golang.org/x/sys/unix"
)

// The coded files of the torture have two components, and are coded as soon as they are closed.
const (
	codedDirectory    = "coded"
	codedFirstEnd     = 512 << 10
	codedFileBytesMax = 2 * codedFirstEnd
	codedFileCount    = 6
)

// codedFiles is the torture's application that writes files with an erasure code, reads them on both mounts, and changes some after they
// have been coded.
type codedFiles struct {
	at       []string
	rng      *rand.Rand
	contents [codedFileCount][]byte
	// reads and changes count those that found a coded component.
	reads, changes atomic.Int64
}

func (f *codedFiles) path(i int) string {
	return filepath.Join(f.at[f.rng.IntN(len(f.at))], codedDirectory, fmt.Sprint(i))
}

func layoutAt(path string) (l layout.Layout, err error) {
	buf := make([]byte, 64<<10)
	n, err := unix.Getxattr(path, virtual.Layout, buf)
	if err != nil {
		return l, fmt.Errorf("the layout of %s: %w", path, err)
	}
	return l, l.Decode(buf[:n])
}

func hasCodedComponent(l layout.Layout) bool {
	return slices.ContainsFunc(l.Components, func(c layout.Component) bool { return c.Coded() })
}

// step reads one file, and may then change or replace it. A snapshot can keep a file mirrored for good, so those are replaced too.
func (f *codedFiles) step() error {
	i := f.rng.IntN(codedFileCount)
	if f.contents[i] == nil {
		return f.create(i)
	}
	l, err := layoutAt(f.path(i))
	if err != nil {
		return err
	}
	if err := f.verify(i); err != nil {
		return err
	}
	coded := hasCodedComponent(l)
	if coded {
		f.reads.Add(1)
	}
	switch choice := f.rng.IntN(8); {
	case choice == 0:
		if err := os.Remove(f.path(i)); err != nil {
			return err
		}
		return f.create(i)
	case choice < 3 && coded:
		f.changes.Add(1)
		return f.change(i)
	}
	return nil
}

func (f *codedFiles) create(i int) error {
	f.contents[i] = randomBytes(f.rng, 1+f.rng.IntN(codedFileBytesMax))
	return writeAndSync(f.path(i), f.contents[i])
}

// verify reads a file past the caches or through them.
func (f *codedFiles) verify(i int) error {
	path, read := f.path(i), os.ReadFile
	if f.rng.IntN(3) > 0 {
		read = readDirect
	}
	got, err := read(path)
	if err == nil {
		err = differ(got, f.contents[i], 0)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// change overwrites, appends or truncates.
func (f *codedFiles) change(i int) error {
	data, kind, flags := f.contents[i], f.rng.IntN(3), os.O_WRONLY
	if kind == 0 {
		flags |= os.O_APPEND
	}
	file, err := os.OpenFile(f.path(i), flags, 0)
	if err != nil {
		return err
	}
	off, added := f.rng.IntN(len(data)), randomBytes(f.rng, 1+f.rng.IntN(100_000))
	switch kind {
	case 0:
		_, err = file.Write(added)
		f.contents[i] = append(data, added...)
	case 1:
		_, err = file.WriteAt(added[:copy(data[off:], added)], int64(off))
	default:
		err = file.Truncate(int64(off + 1))
		f.contents[i] = data[:off+1]
	}
	return errors.Join(err, file.Sync(), file.Close())
}

// prepareCoded makes the directory of the coded files, and in it one that is coded before the first fault and never written.
func (l *roomLoad) prepareCoded(code layout.Code) {
	template := codedTemplate(code, codedFirstEnd)
	dir := filepath.Join(l.at[0], codedDirectory)
	must(l.t, os.Mkdir(dir, 0o755))
	must(l.t, unix.Setxattr(dir, virtual.Layout, template.Append(nil), 0))
	must(l.t, writeAndSync(filepath.Join(l.at[0], coldCodedFile), l.cold))
	l.lfs(l.t, "mirror", "resync", filepath.Join(l.at[0], coldCodedFile))
	l.coded = &codedFiles{at: l.at, rng: rand.New(rand.NewPCG(l.seed, 2))}
}

// runCoded takes steps until over.
func (l *roomLoad) runCoded(over *atomic.Bool) {
	for !over.Load() {
		began := time.Now()
		if err := l.coded.step(); err != nil {
			l.fail(fmt.Errorf("coded files: %w", err))
			return
		}
		l.notePause("a step on the coded files", began)
		time.Sleep(size(300*time.Millisecond, 150*time.Millisecond))
	}
}

// verifyCoded reads all coded files. Precondition: runCoded has returned.
func (l *roomLoad) verifyCoded() {
	for i, data := range l.coded.contents {
		if data != nil {
			must(l.t, l.coded.verify(i))
		}
	}
	cold, err := layoutAt(filepath.Join(l.at[0], coldCodedFile))
	if must(l.t, err); cold.AwaitsCoding() {
		l.t.Errorf("%s was never written, and is not coded any more: %+v", coldCodedFile, cold)
	}
	l.t.Logf("%d reads and %d changes have found their file coded", l.coded.reads.Load(), l.coded.changes.Load())
}
