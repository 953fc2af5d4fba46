package near

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/strakefs/strake/fs/fid"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// host is a server with one object, 7.
type host struct {
	*Server
	path string
	read atomic.Int64
}

func start(t testing.TB) *host {
	t.Helper()
	h := &host{path: filepath.Join(t.TempDir(), "o")}
	if err := os.WriteFile(h.path, []byte("the object's bytes"), 0o600); err != nil {
		t.Fatal(err)
	}
	var err error
	h.Server, err = Listen(Options{Read: func(n int64) { h.read.Add(n) }, Open: func(id fid.ObjectID) (*os.File, error) {
		switch id {
		case fid.ObjectID{Group: 1, ID: 7}:
			return os.Open(h.path)
		case fid.ObjectID{ID: 8}:
			return os.Open("/dev/null")
		}
		return nil, os.ErrNotExist
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)
	return h
}

func dial(t *testing.T, pass []byte) *Client {
	t.Helper()
	c, err := Dial(pass)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// TestFilesAreHandedOut: for reading only, and only those of objects.
func TestFilesAreHandedOut(t *testing.T) {
	h := start(t)
	c := dial(t, h.Admit().Pass())
	f, err := c.Open(fid.ObjectID{Group: 1, ID: 7})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if b, err := io.ReadAll(f); err != nil || string(b) != "the object's bytes" {
		t.Errorf("%q, %v", b, err)
	}
	if _, err := f.Write([]byte("x")); err == nil {
		t.Error("a guest can write")
	}
	for _, id := range []uint64{8, 9} {
		if f, err := c.Open(fid.ObjectID{ID: id}); !errors.Is(err, ErrRefused) {
			t.Errorf("object %d: %v, %v", id, f, err)
		}
	}
	c.Tell(41)
	if _, err := c.Open(fid.ObjectID{ID: 9}); !errors.Is(err, ErrRefused) || h.read.Load() != 41 {
		t.Errorf("%v, %d bytes told", err, h.read.Load())
	}
	if !c.Alive() {
		t.Error("not alive")
	}
}

// TestEndIsSeenAtOnce: whoever looks after End, or Close, finds the connection dead.
func TestEndIsSeenAtOnce(t *testing.T) {
	for name, end := range map[string]func(h *host, g *Guest){
		"end": func(_ *host, g *Guest) { g.End() }, "close": func(h *host, _ *Guest) { h.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			for range 50 {
				h := start(t)
				g := h.Admit()
				c := dial(t, g.Pass())
				if _, err := c.Open(fid.ObjectID{ID: 9}); !errors.Is(err, ErrRefused) { // it has entered
					t.Fatal(err)
				}
				end(h, g)
				if c.Alive() {
					t.Fatal("alive")
				}
				if _, err := c.Open(fid.ObjectID{Group: 1, ID: 7}); err == nil {
					t.Fatal("a file for who was shut out")
				}
			}
		})
	}
}

// TestStrangersGetNothing: neither with a wrong ticket, nor with that of a guest who has been shut out.
func TestStrangersGetNothing(t *testing.T) {
	h := start(t)
	g := h.Admit()
	wrong, old := g.Pass(), g.Pass()
	wrong[halfPass]++
	g.End()
	for _, pass := range [][]byte{wrong, old} {
		if f, err := dial(t, pass).Open(fid.ObjectID{Group: 1, ID: 7}); err == nil || errors.Is(err, ErrRefused) {
			t.Errorf("%v, %v", f, err)
		}
	}
	if _, err := Dial(wrong[:5]); err == nil {
		t.Error("half a pass")
	}
	h.Close()
	if _, err := Dial(old); err == nil {
		t.Error("nobody listens")
	}
}

// TestAliveDoesNotAllocate, since it follows each read.
func TestAliveDoesNotAllocate(t *testing.T) {
	h := start(t)
	c := dial(t, h.Admit().Pass())
	if n := testing.AllocsPerRun(1000, func() {
		if !c.Alive() {
			t.Error("not alive")
		}
	}); n >= 1 {
		t.Errorf("%v allocations", n)
	}
}

// FuzzMessages: whatever a guest sends, the next one is served.
func FuzzMessages(f *testing.F) {
	f.Add(make([]byte, openBytes))
	f.Add(make([]byte, countBytes))
	h := start(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		hostile, honest := h.Admit(), h.Admit()
		defer hostile.End()
		defer honest.End()
		c := dial(t, hostile.Pass())
		_, _ = c.c.Write(b)
		if file, err := c.Open(fid.ObjectID{}); err == nil { // It returns when b was read.
			file.Close()
		}
		file, err := dial(t, honest.Pass()).Open(fid.ObjectID{Group: 1, ID: 7})
		if err != nil {
			t.Fatal(err)
		}
		file.Close()
	})
}
