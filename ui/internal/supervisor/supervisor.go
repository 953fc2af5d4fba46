package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/mountwatch"
	"github.com/strakefs/strake/internal/takeover"
)

const (
	// A mount ends with its crashesMax-th crash within crashWindow.
	crashesMax  = 3
	crashWindow = time.Minute
	// stopPatience is how long a stop waits for a successor that does not serve yet.
	stopPatience = 5 * time.Second
	// signalsMax bounds the signals that wait.
	signalsMax = 16
)

// Options of Run.
type Options struct {
	// Note is for the first worker.
	Note []byte
	// Environ and the streams are the workers'.
	Environ        []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Log            *slog.Logger
	// Notify gets the texts of Link.Notify, from any goroutine.
	Notify func(text string)
	// Watcher is told of each mount of the first worker, which waits for it.
	Watcher mountwatch.Watcher
	// Up is called when the first worker has mounted. devices, which lists those of the mounts that still exist, and
	// restart may be called from any goroutine afterwards.
	Up func(mounts []mounttab.Entry, devices func() []string, restart func(ctx context.Context, binary string) (Restarted, error))
}

type supervisor struct {
	o        Options
	signals  chan os.Signal
	requests chan request
	// current serves, or is going to.
	current *worker
	// dismissed says that it still owes the reply to a request to leave.
	dismissed bool
	// binary is the path that a restart takes by default. running is the program of the last worker that was up, which an upgrade may have unlinked.
	binary  string
	running *os.File
	// These are what workers have told.
	version     string
	note        []byte
	mounts      []mounttab.Entry
	descriptors []int
	// stops are the signals that have asked for a stop.
	stops   []os.Signal
	crashes []time.Time
}

// Run starts workers until one ends by itself, and returns that one's exit status. The worker has printed its error.
func Run(o Options) (status int, err error) {
	runtime.LockOSThread()
	s := &supervisor{o: o, signals: make(chan os.Signal, signalsMax), requests: make(chan request), binary: ownPath(), note: o.Note}
	signal.Notify(s.signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGABRT)
	signal.Ignore(syscall.SIGPIPE)
	if s.current, err = s.spawn("/proc/self/exe", takeover.First); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrNoWorker, err)
	}
	if m := s.await(s.current, nil, kindUp); m != nil {
		s.mounts = m.Mounts
		s.descriptors = m.descriptors
		s.recordUp(m)
		s.o.Up(s.mounts, func() []string { return liveDevices(m.Mounts, m.descriptors) }, s.ask)
	}
	for {
		s.serve()
		if s.current.exit != nil {
			return s.current.exit.Number, nil
		}
		if err := s.recover(); err != nil {
			return 0, err
		}
	}
}

// ErrNoWorker says that Run has started nothing.
var ErrNoWorker = errors.New("no worker can be started")

// ownPath is the path by which this program was called. A symbolic link in it may lead to a newer one later.
func ownPath() string {
	resolved, _ := os.Executable() // Without /proc no worker starts.
	called, err := exec.LookPath(os.Args[0])
	if err == nil {
		called, err = filepath.Abs(called)
	}
	if target, _ := filepath.EvalSymlinks(called); err != nil || target != resolved {
		return resolved
	}
	return called
}

// recordUp follows the current worker's up.
func (s *supervisor) recordUp(m *message) {
	s.version = m.Text
	s.note = m.Note
	if program, err := os.Open(fmt.Sprintf("/proc/%d/exe", s.current.cmd.Process.Pid)); err == nil {
		_ = s.running.Close() // It is nil at first.
		s.running = program
	}
}

// runningPath names the program of the last worker that was up.
func (s *supervisor) runningPath() string {
	if s.running == nil {
		return "/proc/self/exe"
	}
	return fmt.Sprintf("/proc/self/fd/%d", s.running.Fd())
}

// serve passes signals on and carries out restarts, until the current worker is dead.
func (s *supervisor) serve() {
	for {
		select {
		case sig := <-s.signals:
			s.pass(sig)
		case q := <-s.requests:
			done, err := s.restart(q.binary)
			q.reply <- reply{done, err}
		case m, open := <-s.current.messages:
			if !open {
				return
			}
			if m.Kind == kindLeft && len(m.descriptors) == 1 {
				s.takeLateState(m)
			} else {
				s.take(s.current, m)
			}
		}
	}
}

// pass gives a signal to the current worker.
func (s *supervisor) pass(sig os.Signal) {
	if sig != syscall.SIGHUP {
		s.stops = append(s.stops, sig)
	}
	s.current.signal(sig)
}

// signal sends a signal by message, so that the worker can tell it from the same one sent to the whole group. Those that dump a core are sent as they are.
func (w *worker) signal(sig os.Signal) {
	if sig == syscall.SIGQUIT || sig == syscall.SIGABRT {
		_ = w.cmd.Process.Signal(sig) // It may have ended.
	} else if number, ok := sig.(syscall.Signal); ok {
		w.send(&message{Kind: kindSignal, Number: int(number)})
	}
}

// take records a message that may come at any time.
func (s *supervisor) take(w *worker, m *message) {
	switch m.Kind {
	case kindExit:
		w.exit = m
	case kindRefused:
		s.dismissed = false
	case kindMounted:
		for _, mount := range m.Mounts {
			s.o.Watcher.Watch(mount)
		}
		w.send(&message{Kind: kindWatched})
	case kindNote:
		s.note = m.Note
	}
}

// await returns a worker's next message of one of some kinds. It returns nil if the worker is dead, or if giveUp, which may be nil, reports true.
func (s *supervisor) await(w *worker, giveUp func() bool, kinds ...kind) *message {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for giveUp == nil || !giveUp() {
		select {
		case sig := <-s.signals:
			s.pass(sig)
		case <-tick.C:
		case m, open := <-w.messages:
			if !open {
				return nil
			}
			if slices.Contains(kinds, m.Kind) {
				return m
			}
			s.take(w, m)
		}
	}
	return nil
}

// stopOverdue returns a giveUp for await that reports true once a stop has waited for stopPatience.
func (s *supervisor) stopOverdue() func() bool {
	var asked time.Time
	return func() bool {
		if asked.IsZero() && len(s.stops) > 0 {
			asked = time.Now()
		}
		return !asked.IsZero() && time.Since(asked) > stopPatience
	}
}

// succeed makes a successor the current worker, and gives it the signals that its predecessor has not followed.
func (s *supervisor) succeed(w *worker) {
	s.current = w
	s.dismissed = false
	for _, sig := range s.stops {
		w.signal(sig)
	}
}

// awaitUp waits until the current worker serves, and reports whether it does. Otherwise it is dead.
func (s *supervisor) awaitUp() bool {
	m := s.await(s.current, s.stopOverdue(), kindUp)
	if m == nil {
		s.current.kill()
		return false
	}
	s.recordUp(m)
	return true
}

// recover starts a successor of a worker that has crashed, or says why the mounts end.
func (s *supervisor) recover() error {
	end, now := s.current.describeEnd(), time.Now()
	s.crashes = append(slices.DeleteFunc(s.crashes, func(t time.Time) bool { return now.Sub(t) > crashWindow }), now)
	switch {
	case len(s.descriptors) == 0 || len(s.stops) > 0:
		return fmt.Errorf("the client's worker is lost: %s", end)
	case len(s.crashes) >= crashesMax:
		return fmt.Errorf("the client's worker has crashed %d times within a minute, and the mount ends: %s", len(s.crashes), end)
	}
	s.o.Log.Error("the client's worker has crashed, and another one takes the mount over", "why", end)
	w, err := s.spawn(s.runningPath(), takeover.Crash)
	if err != nil {
		return fmt.Errorf("the client's worker has crashed, and no other starts: %w", err)
	}
	s.succeed(w)
	s.awaitUp()
	return nil
}
