package supervisor

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/internal/takeover"
)

// workerFlag begins a worker's first argument, and the number of its channel's descriptor follows. A release without workers refuses it.
const workerFlag = "--worker="

// Link is a worker's way to its supervisor. Safe for concurrent use. A message that cannot be sent is dropped: the supervisor is dead then,
// and the kernel ends the worker.
type Link struct {
	// PID is the supervisor's.
	PID    int
	Reason takeover.Reason
	// Note and Descriptors are as the predecessors have left them. The first worker gets Options.Note.
	Note        []byte
	Descriptors []int
	// Signals has those that the supervisor has got, and Leave its requests to leave.
	Signals chan os.Signal
	Leave   chan struct{}

	channel channel
	state   chan *message
	watched chan struct{}
}

// IsWorker reports whether a supervisor has started the process with these arguments.
func IsWorker(args []string) bool { return len(args) > 0 && strings.HasPrefix(args[0], workerFlag) }

// Join opens the link of a process of which IsWorker is true.
func Join(args []string) (*Link, error) {
	var c channel
	var start *message
	fd, err := strconv.Atoi(strings.TrimPrefix(args[0], workerFlag))
	if err == nil {
		c, err = openChannel(fd)
	}
	if err == nil {
		start, err = c.receive()
	}
	if err != nil || start.Kind != kindStart {
		return nil, errors.New("a client starts its worker by itself")
	}
	_ = os.WriteFile("/proc/self/comm", []byte("strake"), 0) // The kernel names it after a descriptor.
	l := &Link{
		PID: start.Number, Reason: start.Reason, Note: start.Note, Descriptors: start.descriptors,
		Signals: make(chan os.Signal, signalsMax), Leave: make(chan struct{}, 1), channel: c, state: make(chan *message, 1),
		watched: make(chan struct{}, 1),
	}
	go l.listen()
	return l, nil
}

func (l *Link) listen() {
	defer close(l.state)
	defer close(l.watched)
	for {
		m, err := l.channel.receive()
		if err != nil {
			return
		}
		switch m.Kind {
		case kindSignal:
			l.Signals <- syscall.Signal(m.Number)
		case kindLeave:
			handover.Wake(l.Leave)
		case kindState:
			l.state <- m
		case kindWatched:
			handover.Wake(l.watched)
		}
	}
}

// Watch returns when the supervisor's Options.Watcher watches a new mount.
func (l *Link) Watch(mount mounttab.Entry) {
	if l.channel.send(&message{Kind: kindMounted, Mounts: []mounttab.Entry{mount}}) == nil {
		<-l.watched
	}
}

// Await says that this successor is ready, and decodes the predecessor's state when that has left.
func (l *Link) Await(state any) error {
	_ = l.channel.send(&message{Kind: kindReady})
	m := <-l.state
	if m == nil || len(m.descriptors) != 1 {
		return errors.New("the supervisor has passed no state")
	}
	file := os.NewFile(uintptr(m.descriptors[0]), "state")
	defer file.Close()
	return gob.NewDecoder(io.NewSectionReader(file, 0, math.MaxInt64)).Decode(state)
}

// Taken says that this successor is going to serve.
func (l *Link) Taken() { _ = l.channel.send(&message{Kind: kindTaken}) }

// Up says that the mounts are served. Only the first worker gives mounts and descriptors. Without descriptors no successor is ever started.
func (l *Link) Up(version string, note []byte, mounts []mounttab.Entry, descriptors []int) {
	if len(descriptors) > descriptorsMax {
		descriptors = nil
	}
	_ = l.channel.send(&message{Kind: kindUp, Text: version, Note: note, Mounts: mounts, descriptors: descriptors})
}

// SetNote replaces the note.
func (l *Link) SetNote(note []byte) { _ = l.channel.send(&message{Kind: kindNote, Note: note}) }

// Notify has the supervisor call Options.Notify.
func (l *Link) Notify(text string) { _ = l.channel.send(&message{Kind: kindNotify, Text: text}) }

// Refuse replies to a request to leave: this worker goes on.
func (l *Link) Refuse(why error) { _ = l.channel.send(&message{Kind: kindRefused, Text: why.Error()}) }

// Left replies to a request to leave with the state. Applications have been waiting since frozen. After an error the supervisor sees a crash.
func (l *Link) Left(state any, frozen time.Time) error {
	fd, err := unix.MemfdCreate("strake-state", unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("memory for the state: %w", err)
	}
	file := os.NewFile(uintptr(fd), "state")
	defer file.Close()
	if err := gob.NewEncoder(file).Encode(state); err != nil {
		return fmt.Errorf("encode the state: %w", err)
	}
	return l.channel.send(&message{Kind: kindLeft, Pause: time.Since(frozen), descriptors: []int{fd}})
}

// Exit says that the worker is about to end by its own decision, with this status and error. Any other end is a crash.
func (l *Link) Exit(status int, text string) {
	_ = l.channel.send(&message{Kind: kindExit, Number: status, Text: text})
}
