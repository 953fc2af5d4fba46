package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/internal/takeover"
	"golang.org/x/sys/unix"
)

const (
	// readyTime bounds a successor's start, while its predecessor serves.
	readyTime = 30 * time.Second
	// leaveTime is longer than a worker takes to leave or to refuse.
	leaveTime = time.Minute
	// takeTime bounds a successor's wait for the servers after its predecessor has left. It is well below the time after which they evict a silent client.
	takeTime = 20 * time.Second
)

// Restarted is the result of a restart.
type Restarted struct {
	// From and To are versions.
	From, To string
	// Pause is how long applications have waited at the end.
	Pause time.Duration
}

type request struct {
	binary string
	reply  chan reply
}

type reply struct {
	done Restarted
	err  error
}

// ask has the supervisor's goroutine restart the worker. binary may be empty. ctx ends only the wait for an earlier restart or recovery.
func (s *supervisor) ask(ctx context.Context, binary string) (Restarted, error) {
	q := request{binary: binary, reply: make(chan reply, 1)}
	select {
	case s.requests <- q:
	case <-ctx.Done():
		return Restarted{}, errors.New("the client is still busy with an earlier restart or crash, and may be waiting for its servers: try again")
	}
	r := <-q.reply
	return r.done, r.err
}

func (s *supervisor) restart(binary string) (Restarted, error) {
	done := Restarted{From: s.version}
	binary = cmp.Or(binary, s.binary)
	next, err := s.prepare(binary)
	var left *message
	if err == nil {
		s.o.Log.Info("the new worker is ready", "binary", binary, "pid", next.cmd.Process.Pid)
		if left, err = s.dismiss(); err != nil {
			next.kill()
		}
	}
	if err != nil {
		s.o.Log.Warn("the client is not restarted", "err", err)
		if s.current.isDead() {
			return done, errors.New("not restarted: the client's worker has ended meanwhile; see its log")
		}
		if len(s.stops) > 0 {
			return done, errors.New("not restarted: the client is stopping")
		}
		return done, fmt.Errorf("not restarted, the client goes on as before: %w", err)
	}
	defer unix.Close(left.descriptors[0])
	began := time.Now()
	if err := s.handOver(next, left); err != nil {
		s.o.Log.Error("the client's restart has failed", "err", err)
		return done, err
	}
	s.binary = binary
	done.To = s.version
	done.Pause = left.Pause + time.Since(began)
	s.o.Log.Info("the client is restarted", "from", done.From, "to", done.To, "pause", done.Pause.Round(time.Millisecond).String())
	return done, nil
}

// prepare starts a successor, and waits until that is ready.
func (s *supervisor) prepare(binary string) (*worker, error) {
	if len(s.stops) > 0 {
		return nil, errors.New("it is stopping")
	}
	if len(s.descriptors) == 0 {
		return nil, errors.New("its mounts cannot be passed on; its log says why")
	}
	if s.dismissed {
		return nil, errors.New("its worker has not answered the last restart: it is stopped, or hangs")
	}
	if err := s.checkPlace(binary); err != nil {
		return nil, err
	}
	next, err := s.spawn(binary, takeover.Restart)
	if err != nil {
		return nil, fmt.Errorf("%s cannot be started: %w", binary, cmp.Or(errors.Unwrap(err), err))
	}
	began := time.Now()
	if s.await(next, func() bool { return len(s.stops) > 0 || s.current.isDead() || time.Since(began) > readyTime }, kindReady) != nil {
		return next, nil
	}
	late := time.Since(began) > readyTime
	next.kill()
	switch {
	case next.exit != nil:
		return nil, fmt.Errorf("%s: %s", binary, next.describeEnd())
	case len(s.stops) > 0:
		return nil, errors.New("it is stopping")
	case late:
		return nil, fmt.Errorf("%s was not ready within %v", binary, readyTime)
	}
	return nil, fmt.Errorf("%s is no strake that can take a mount over: %s", binary, next.describeEnd())
}

// checkPlace refuses a program on one of the mounts, whose worker would have to serve its own pages.
func (s *supervisor) checkPlace(binary string) error {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, binary, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st); err != nil {
		return fmt.Errorf("%s: %w", binary, err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return fmt.Errorf("%s is a directory: name the program", binary)
	}
	for _, m := range s.mounts {
		if m.Device == fmt.Sprintf("%d:%d", st.Dev_major, st.Dev_minor) {
			return fmt.Errorf("%s lies on the mount that it would serve: copy it to a local disk", binary)
		}
	}
	return nil
}

// dismiss asks the current worker to leave, and returns the message with its state.
func (s *supervisor) dismiss() (left *message, err error) {
	s.current.send(&message{Kind: kindLeave})
	began := time.Now()
	switch m := s.await(s.current, func() bool { return time.Since(began) > leaveTime }, kindLeft, kindRefused); {
	case m == nil:
		s.dismissed = true
		return nil, fmt.Errorf("its worker has not answered within %v: it is stopped, or hangs", leaveTime)
	case m.Kind == kindRefused:
		return nil, errors.New(m.Text)
	case len(m.descriptors) != 1:
		return nil, errors.New("its worker has left no state")
	default:
		go s.current.kill() // It has nothing left to do.
		return m, nil
	}
}

// handOver gives the state to the successor, and if that fails before it has used it, to a new worker of the predecessor's program.
func (s *supervisor) handOver(next *worker, left *message) error {
	s.succeed(next)
	next.send(&message{Kind: kindState, descriptors: left.descriptors})
	began, overdue := time.Now(), s.stopOverdue()
	if s.await(next, func() bool { return overdue() || time.Since(began) > takeTime }, kindTaken) != nil {
		if !s.awaitUp() {
			return fmt.Errorf("the new worker has crashed: %s", next.describeEnd())
		}
		return nil
	}
	late := time.Since(began) > takeTime
	// Only its last message tells whether it has begun to serve.
	_ = next.cmd.Process.Kill()
	if s.await(next, nil, kindTaken) != nil {
		return errors.New("the new worker was late, and is treated as crashed")
	}
	why := next.describeEnd()
	if late {
		why = fmt.Sprintf("it has not reached the servers within %v", takeTime)
	}
	if err := s.rollBack(left); err != nil {
		return fmt.Errorf("the new worker has failed (%s), and so has the old program: %w", why, err)
	}
	return fmt.Errorf("not restarted, the old program goes on with all open files: the new worker has failed: %s", why)
}

// rollBack gives a state to a worker of the program that has left it. After an error the current worker counts as crashed.
func (s *supervisor) rollBack(left *message) error {
	s.current.exit = nil
	previous, err := s.spawn(s.runningPath(), takeover.Rollback)
	if err != nil {
		return err
	}
	s.succeed(previous)
	previous.send(&message{Kind: kindState, descriptors: left.descriptors})
	if s.awaitUp() {
		return nil
	}
	err = errors.New(previous.describeEnd())
	previous.exit = nil
	return err
}

// takeLateState follows a worker that has left after its restart was given up.
func (s *supervisor) takeLateState(left *message) {
	defer unix.Close(left.descriptors[0])
	s.o.Log.Warn("the client's worker has left after its restart was given up, and another one of the same program takes its place")
	s.current.kill()
	if err := s.rollBack(left); err != nil {
		s.o.Log.Error("the client's worker has left late, and no other takes its state", "err", err)
	}
}
