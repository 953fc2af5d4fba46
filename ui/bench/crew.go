package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// ordinary is the user and the group that work where root would be exempt from what is measured.
const ordinary = 3966

// crew is threads of the ordinary user, each with files in a folder of its own. What they do is started with run, again and again.
type crew struct {
	top     int // the folder that theirs are in, which the ordinary user may change
	members []member
	began   time.Time // when the members that work now were let go
	over    atomic.Bool
}

// member is one thread of a crew.
type member struct {
	name          string // of its folder
	folder        int    // a descriptor: what lies above the mount may be closed to the ordinary user
	made, removed atomic.Int64
}

// newCrew makes the folders, which have names that begin with name, in the folder top. Call leave in any case.
func newCrew(top, threads int, name string) (*crew, error) {
	c := &crew{top: top, members: make([]member, threads)}
	for i := range c.members {
		c.members[i] = member{name: fmt.Sprintf("%s-%d", name, i), folder: -1}
	}
	_, err := c.run(func(m *member) error {
		if err := unix.Mkdirat(top, m.name, 0o755); err != nil {
			return fmt.Errorf("bench: make the folder of a thread: %w", err)
		}
		fd, err := unix.Openat(top, m.name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("bench: open the folder of a thread: %w", err)
		}
		m.folder = fd
		return nil
	})
	return c, err
}

func fileName(n int64) string { return fmt.Sprintf("f%07d", n) }

// run lets all members work at once, each on a thread that has the ordinary user's identity, and returns how long they took.
func (c *crew) run(work func(m *member) error) (time.Duration, error) {
	errs := make([]error, len(c.members))
	var ready, done sync.WaitGroup
	ready.Add(len(c.members))
	start := make(chan struct{})
	for i := range c.members {
		done.Go(func() {
			runtime.LockOSThread() // For good: the thread ends with its goroutine, and its identity with it.
			errs[i] = beOrdinary()
			ready.Done()
			if <-start; errs[i] == nil {
				errs[i] = work(&c.members[i])
			}
		})
	}
	ready.Wait()
	c.began = time.Now()
	close(start)
	done.Wait()
	return time.Since(c.began), errors.Join(errs...)
}

// beOrdinary gives this thread, and no other, the ordinary user's identity in file systems (setfsuid(2)). That takes root's capabilities there
// away too.
func beOrdinary() error { return become(ordinary) }

// become is that for any user and the group of its number.
func become(id int) error {
	for _, set := range []func(int) (int, error){unix.SetfsgidRetGid, unix.SetfsuidRetUid} {
		if _, err := set(id); err != nil {
			return fmt.Errorf("bench: become user %d: %w", id, err)
		}
		if now, err := set(-1); err != nil || now != id { // The call says what was before, and fails without a word.
			return fmt.Errorf("bench: become user %d: still %d (root may): %w", id, now, errors.Join(err, os.ErrPermission))
		}
	}
	return nil
}

// end lets members that work for a time, or are about to, stop now.
func (c *crew) end() { c.over.Store(true) }

// done is how many files were created and removed until now.
func (c *crew) done() int64 {
	return c.sum(func(m *member) int64 { return m.made.Load() + m.removed.Load() })
}

// create lets every member create empty files for length, one at least.
func (c *crew) create(ctx context.Context, length time.Duration) (Rate, error) {
	was := c.sum(func(m *member) int64 { return m.made.Load() })
	elapsed, err := c.forTime(ctx, length, func(m *member) (bool, error) { return true, m.create() })
	return Rate{Count: c.sum(func(m *member) int64 { return m.made.Load() }) - was, Elapsed: elapsed}, err
}

// level lets members that have not spare files more than the mean create the rest, so that an unlink does not end early because one had
// little time before.
func (c *crew) level(ctx context.Context, spare int64) error {
	mean := c.sum((*member).left) / int64(len(c.members))
	mean += spare
	_, err := c.run(func(m *member) error {
		for m.left() < mean && ctx.Err() == nil {
			if err := m.create(); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

// unlink lets every member remove what it has created, for length or until one of them has nothing left.
func (c *crew) unlink(ctx context.Context, length time.Duration) (Rate, error) {
	all := c.sum((*member).left)
	elapsed, err := c.forTime(ctx, length, func(m *member) (bool, error) {
		if m.left() == 0 {
			return false, nil
		}
		return true, m.remove()
	})
	return Rate{Count: all - c.sum((*member).left), Elapsed: elapsed}, err
}

func (m *member) left() int64 { return m.made.Load() - m.removed.Load() }

func (c *crew) sum(of func(m *member) int64) int64 {
	n := int64(0)
	for i := range c.members {
		n += of(&c.members[i])
	}
	return n
}

func (m *member) create() error {
	fd, err := unix.Openat(m.folder, fileName(m.made.Load()), unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
	if err == nil {
		err = unix.Close(fd)
	}
	if err != nil {
		return fmt.Errorf("bench: create: %w", err)
	}
	m.made.Add(1)
	return nil
}

func (m *member) remove() error {
	if err := unix.Unlinkat(m.folder, fileName(m.removed.Load()), 0); err != nil {
		return fmt.Errorf("bench: unlink: %w", err)
	}
	m.removed.Add(1)
	return nil
}

// forTime calls step in all members until length is over, end is called, or one of them has nothing more to do or fails.
func (c *crew) forTime(ctx context.Context, length time.Duration, step func(m *member) (more bool, err error)) (time.Duration, error) {
	elapsed, err := c.run(func(m *member) error {
		for {
			more, err := step(m)
			if !more || err != nil {
				c.over.Store(true)
				return err
			}
			if c.over.Load() || time.Since(c.began) >= length || ctx.Err() != nil {
				return nil
			}
		}
	})
	c.over.Store(false)
	return elapsed, errors.Join(err, ctx.Err())
}

// leave removes what is left of the members' files and their folders.
func (c *crew) leave() error {
	_, err := c.run(func(m *member) error {
		if m.folder < 0 {
			return nil
		}
		for m.left() > 0 {
			if err := m.remove(); err != nil {
				return errors.Join(err, unix.Close(m.folder))
			}
		}
		if err := errors.Join(unix.Close(m.folder), unix.Unlinkat(c.top, m.name, unix.AT_REMOVEDIR)); err != nil {
			return fmt.Errorf("bench: remove the folder of a thread: %w", err)
		}
		return nil
	})
	return err
}
