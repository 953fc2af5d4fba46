package load

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Op is what a phase of Files does with each name.
type Op string

// The operations of Files.
const (
	Create Op = "create" // open with O_CREAT|O_EXCL, write, close
	Mknod  Op = "mknod"
	Mkdir  Op = "mkdir"
	Stat   Op = "stat" // and compare the size
	Read   Op = "read" // open, read, compare, close
	Unlink Op = "unlink"
	Rmdir  Op = "rmdir"
)

// Files is numbered names in one folder, as createmany makes them. Tasks take the next number that is left, so a phase that ends by its Limit has done
// exactly the first Rate.Count names.
type Files struct {
	Dir    string
	Prefix string        // of a name, before its number; empty is "f"
	First  int           // the first number
	Count  int           // names, of all tasks together
	Size   int           // bytes of a file
	Tasks  int           // 0 is 1
	Fsync  bool          // before a new file is closed
	Limit  time.Duration // ends a phase early; 0: none
	Done   *atomic.Int64 // unless nil, grows by one for each name while a phase runs
}

// Path is that of the name with a number.
func (f Files) Path(number int) string {
	return f.Dir + "/" + cmp.Or(f.Prefix, "f") + strconv.Itoa(number)
}

// Run does op with every name and counts them.
func (f Files) Run(ctx context.Context, op Op) (Rate, error) {
	content := Block(f.Size)
	var taken atomic.Int64
	return team{f.Tasks, f.Limit, f.Done}.run(ctx, func(t *task) error {
		call := f.call(op, content)
		for !t.over.Load() {
			i := int(taken.Add(1)) - 1
			if i >= f.Count {
				break
			}
			if err := call(f.Path(f.First + i)); err != nil {
				return err
			}
			t.count(1)
		}
		return nil
	})
}

func (f Files) call(op Op, content []byte) func(path string) error {
	switch op {
	case Create:
		return func(path string) error { return create(path, unix.O_WRONLY|unix.O_EXCL, content, f.Fsync) }
	case Mknod:
		return func(path string) error { return named("mknod", path, unix.Mknod(path, unix.S_IFREG|0o644, 0)) }
	case Mkdir:
		return mkdir
	case Stat:
		return func(path string) error { return statFile(path, f.Size) }
	case Read:
		buf := make([]byte, f.Size+Page) // A program that does not know the size asks for more.
		return func(path string) error { return readBack(path, unix.O_RDONLY, buf, content) }
	case Unlink:
		return unlink
	case Rmdir:
		return rmdir
	}
	panic(fmt.Sprintf("load: no operation %q", op))
}

// List reads the folder and stats each entry as it comes, by one task: `ls -l` without sorting and printing. It fails unless the folder holds Count
// files of Size bytes.
func (f Files) List(ctx context.Context) (Rate, error) {
	buf := make([]byte, 32<<10) // as readdir(3) has it
	rate, err := team{done: f.Done}.run(ctx, func(t *task) error {
		return withFile(f.Dir, unix.O_RDONLY|unix.O_DIRECTORY, func(fd int) error {
			var names []string
			for !t.over.Load() {
				n, err := unix.Getdents(fd, buf)
				if err != nil || n == 0 {
					return named("list", f.Dir, err)
				}
				_, _, names = unix.ParseDirent(buf[:n], -1, names[:0])
				err = t.repeat(int64(len(names)), func(i int64) error { return statFile(f.Dir+"/"+names[i], f.Size) })
				if err != nil {
					return err
				}
			}
			return nil
		})
	})
	if err == nil && rate.Count != int64(f.Count) {
		err = fmt.Errorf("list %s: %d files instead of %d: %w", f.Dir, rate.Count, f.Count, ErrContent)
	}
	return rate, err
}

// CreateEmpty is one Create, for a caller with a loop of its own.
func CreateEmpty(path string) error { return create(path, unix.O_WRONLY|unix.O_EXCL, nil, false) }
