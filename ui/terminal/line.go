package terminal

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/internal/base/phrase"
)

// Patience is how long a command takes without a word, Pace how often its line is written anew.
const (
	Patience = 2 * time.Second
	Pace     = 500 * time.Millisecond
)

// narrow is the width of a terminal that does not tell its own.
const narrow = 80

// Is reports whether w is a terminal.
func Is(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// Line is a command's line of progress. A nil one shows nothing.
type Line struct {
	width func() int

	mu    sync.Mutex
	w     io.Writer // guarded by mu
	shown bool      // guarded by mu
}

// NewLine makes the line of a command that prints to out and reports errors to errs; nil where nobody would see it.
func NewLine(out, errs io.Writer) *Line {
	if !Is(errs) || isPipe(out) {
		return nil
	}
	fd := int(errs.(*os.File).Fd())
	return &Line{w: errs, width: func() int {
		if s, err := unix.IoctlGetWinsize(fd, unix.TIOCGWINSZ); err == nil && s.Col > 0 {
			return int(s.Col)
		}
		return narrow
	}}
}

// isPipe reports whether what is written to w is read by another program.
func isPipe(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return true
	}
	info, err := f.Stat()
	return err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0
}

// Over returns a writer to w that takes the line away first. Everything that a command prints to a terminal has to go through it.
func (l *Line) Over(w io.Writer) io.Writer {
	if l == nil {
		return w
	}
	return over{l, w}
}

type over struct {
	line *Line
	w    io.Writer
}

func (o over) Write(b []byte) (int, error) {
	o.line.mu.Lock()
	defer o.line.mu.Unlock()
	o.line.hideLocked()
	return o.w.Write(b)
}

// Show keeps the line up to date until end is called, which takes it away. text says how far the command is, and is called by another goroutine; as long as
// it says nothing, nothing is shown. A line shows one thing at a time.
func (l *Line) Show(text func() string) (end func()) {
	if l == nil {
		return func() {}
	}
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		wait := time.NewTimer(Patience)
		defer wait.Stop()
		for {
			select {
			case <-stop:
				return
			case <-wait.C:
			}
			l.write(text())
			wait.Reset(Pace)
		}
	}()
	return func() {
		close(stop)
		<-done
		l.mu.Lock()
		defer l.mu.Unlock()
		l.hideLocked()
	}
}

// write shows a text in place of the one before: as much of it as one line holds, or what it overwrites would not be this line any more.
func (l *Line) write(text string) {
	if text == "" {
		return
	}
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text)
	if most := l.width() - 1; len(text) > most {
		runes := []rune(text)
		text = string(runes[:min(len(runes), max(most, 0))])
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shown = true
	fmt.Fprintf(l.w, "\r%s\x1b[K", text) // A terminal that has gone ends the command elsewhere.
}

func (l *Line) hideLocked() {
	if l.shown {
		fmt.Fprint(l.w, "\r\x1b[K")
		l.shown = false
	}
}

// Bytes says how much of a number of bytes is done; a total of 0 is one that nobody knows.
func Bytes(done, total int64) string {
	if total <= 0 {
		return phrase.Bytes(done)
	}
	return fmt.Sprintf("%s of %s, %d %%", phrase.Bytes(done), phrase.Bytes(total), int(100*(float64(min(done, total))/float64(total))))
}
