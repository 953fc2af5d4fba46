package ost_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
)

// The model's object is a hole up to windowAt, and is used in the window behind that, which lies across two records of checksums.
const (
	windowBlocks = 16
	windowBytes  = windowBlocks * block
	windowAt     = 1<<20 - windowBytes/2
)

// model is what object 1 must read as.
type model struct {
	*faulty
	rnd     *rand.Rand
	history []string
	data    []byte // of the window, up to the object's end
	// tainted are the bytes that were damaged and not written since. suspect are the blocks that may give EIO, and relapse those that may
	// again after a crash.
	tainted          [windowBytes]bool
	suspect, relapse [windowBlocks]bool
	// twice are the blocks that were lost while they were suspect. Zeros may be what they held at their last sync.
	twice    [windowBlocks]bool
	lostFrom int // the first block that the file has ever lost
}

// TestIntegrityAgainstAModel mixes changes, commits, torn crashes and damage. No read gives wrong bytes, and none fails without damage.
func TestIntegrityAgainstAModel(t *testing.T) {
	runs := 150
	if testing.Short() {
		runs = 4
	}
	first := rand.Uint64()
	if seed, err := strconv.ParseUint(os.Getenv("STRAKE_SEED"), 10, 64); err == nil {
		first = seed
	}
	for i := range uint64(runs) {
		t.Run(fmt.Sprint("seed ", first+i), func(t *testing.T) {
			m := &model{faulty: newFaulty(t, ost.Options{FreshMax: 16}), rnd: rand.New(rand.NewPCG(first+i, 1)), lostFrom: windowBlocks}
			defer func() {
				if t.Failed() {
					t.Log(strings.Join(m.history, "\n"))
				}
			}()
			m.run((first+i)%2 == 0)
		})
	}
}

func (m *model) note(format string, args ...any) {
	m.history = append(m.history, fmt.Sprintf(format, args...))
}

func (m *model) run(damage bool) {
	if m.rnd.IntN(2) == 0 { // The object leaves the fresh range.
		for _, upto := range []uint64{24, 40} {
			must(m.mdt().precreate(upto))
		}
	}
	m.ok(m.c.truncate(1, windowAt))
	m.ok(m.c.sync(0))
	for range 120 {
		switch k := m.rnd.IntN(100); {
		case k < 55:
			m.change()
		case k < 63:
			m.note("fsync")
			m.ok(m.c.sync(1))
			m.relapse = m.suspect
		case k < 75:
			m.commit()
		case k < 85:
			m.tear()
		case k < 88:
			m.note("scrub")
			m.scrub()
		case k < 91:
			m.note("clean restart")
			m.restart(nil)
			m.relapse = m.suspect
		case damage && k < 97:
			m.flipOne()
		case damage:
			m.lose()
		}
		m.compare()
	}
	m.stop()
	if found := m.checkData(); !damage && len(found) > 0 {
		m.t.Fatalf("the check finds %+v", found)
	}
	if !damage && m.reported() > 0 {
		m.t.Fatal("a false alarm")
	}
}

// span draws a range of the window, often of whole blocks.
func (m *model) span() (off, n int) {
	off = m.rnd.IntN(windowBytes)
	if m.rnd.IntN(3) == 0 {
		off = min(len(m.data), windowBytes-1)
	}
	n = 1 + m.rnd.IntN(min(windowBytes-off, 4*block))
	if m.rnd.IntN(3) == 0 {
		off, n = off/block*block, (off%block+n+block-1)/block*block
	}
	return off, n
}

func (m *model) resize(size int) {
	for i := size; i < windowBytes; i++ {
		m.tainted[i] = false
	}
	for b := (size + block - 1) / block; b < windowBlocks; b++ {
		m.suspect[b] = false
	}
	m.data = append(m.data, make([]byte, max(size-len(m.data), 0))...)[:size]
}

// put enters bytes that lie within the size.
func (m *model) put(off int, b []byte) {
	end := off + copy(m.data[off:], b)
	clear(m.tainted[off:end])
	for i := (off + block - 1) / block; i*block < end && min((i+1)*block, len(m.data)) <= end; i++ {
		m.suspect[i] = false
	}
}

func (m *model) change() {
	off, n := m.span()
	switch k := m.rnd.IntN(10); {
	case k < 6:
		m.note("write %d at %d", n, off)
		b := noise(m.rnd.Uint64(), n)
		must(m.c.write(1, windowAt+uint64(off), b))
		wasSuspect, tail := m.suspect, len(m.data)/block
		grown := off > len(m.data)/block*block
		m.resize(max(len(m.data), off+n))
		if m.put(off, b); grown && tail < windowBlocks {
			m.suspect[tail] = wasSuspect[tail]
		}
	case k < 8:
		m.note("truncate to %d", off)
		m.ok(m.c.truncate(1, windowAt+uint64(off)))
		m.resize(off)
	default:
		mode := []uint32{0, store.FallocKeepSize, store.FallocZeroRange, store.FallocPunchHole | store.FallocKeepSize}[m.rnd.IntN(4)]
		m.note("fallocate %#x, %d at %d", mode, n, off)
		must(m.c.do(wire.OpFallocate, &wirepb.FallocateRequest{Object: object(1), Mode: mode, Offset: windowAt + uint64(off), Length: uint64(n)}, nil, nil))
		if mode&store.FallocKeepSize == 0 {
			m.resize(max(len(m.data), off+n))
		}
		if mode >= store.FallocPunchHole && off < len(m.data) {
			m.put(off, make([]byte, n))
		}
	}
}

// commit commits, often with changes between the flush and the records.
func (m *model) commit() {
	m.note("commit")
	must(m.c.write(2, 0, []byte("tick")))
	m.relapse = m.suspect
	if n := m.rnd.IntN(3); n > 0 {
		flushed, goOn, done := make(chan struct{}), make(chan struct{}), make(chan error)
		hook := func() { close(flushed); <-goOn }
		m.afterFlush.Store(&hook)
		go func() { done <- m.c.sync(0) }()
		<-flushed
		for range n {
			m.change()
		}
		close(goOn)
		m.ok(<-done)
		m.note("committed")
		return
	}
	m.ok(m.c.sync(0))
}

// window reads the window from the object's file.
func (m *model) window() (b []byte, there bool) {
	h, err := m.device.Objects().Open(id1)
	if errors.Is(err, store.ErrNotFound) {
		return nil, false
	}
	defer h.Close()
	b = make([]byte, windowBytes)
	return b[:must(h.ReadAt(b, windowAt))], true
}

// tear crashes, and lets any part of what was not flushed reach the disk.
func (m *model) tear() {
	m.note("crash")
	if m.rnd.IntN(2) == 0 {
		m.ok(m.device.WaitCommitted(context.Background(), m.device.Last()))
	}
	newer, _ := m.window()
	m.device.Crash()
	m.restart(func() {
		older, there := m.window()
		if !there || bytes.Equal(older, newer) {
			return
		}
		size := []int{len(older), len(newer), (len(older) + len(newer)) / 2}[m.rnd.IntN(3)]
		torn := append(older, make([]byte, windowBytes)...)[:size]
		for at := 0; at < min(size, len(newer)); at += 512 {
			if m.rnd.IntN(2) == 0 {
				copy(torn[at:], newer[at:min(at+512, len(newer))])
			}
		}
		m.onFile(1, func(h store.Object) error {
			return errors.Join(h.WriteAt(torn, windowAt), h.Truncate(int64(windowAt+size)))
		})
	})
	for b := range m.suspect {
		m.suspect[b] = m.suspect[b] || m.relapse[b]
	}
	m.resize(int(must(m.c.glimpse(1)).Size) - windowAt)
	m.relapse = m.suspect
	now, _ := m.window()
	for i := range min(len(now), len(m.data)) {
		if !m.tainted[i] {
			m.data[i] = now[i]
		}
	}
}

func (m *model) taint(from, to int) {
	for i := from; i < to; i++ {
		m.tainted[i], m.suspect[i/block], m.relapse[i/block] = true, true, true
	}
}

// flipOne damages a byte, and has that found and stored.
func (m *model) flipOne() {
	now, _ := m.window()
	if len(now) == 0 {
		return
	}
	at := m.rnd.IntN(len(now))
	if m.suspect[at/block] {
		return
	}
	m.note("flip at %d", at)
	m.flip(1, windowAt+int64(at))
	m.taint(at, at+1)
	m.compare()
	m.ok(m.device.WaitCommitted(context.Background(), m.device.Last()))
}

// lose cuts or removes the file of the stopped OST.
func (m *model) lose() {
	from := m.rnd.IntN(len(m.data) + 1)
	m.restart(func() {
		if now, there := m.window(); !there || from >= len(now) {
			from = len(m.data)
		} else if m.rnd.IntN(3) == 0 {
			from = 0
			m.ok(m.device.Objects().Remove(id1))
		} else {
			m.onFile(1, func(h store.Object) error { return h.Truncate(int64(windowAt + from)) })
		}
	})
	m.note("loss from %d", from)
	if m.relapse = m.suspect; from < len(m.data) {
		copy(m.twice[from/block:], m.suspect[from/block:])
		m.taint(from, len(m.data))
		m.lostFrom = min(m.lostFrom, from/block)
		for b := m.lostFrom; b*block < from; b++ { // Holes between two losses count as lost.
			m.suspect[b], m.relapse[b] = true, true
		}
	}
}

func (m *model) compare() {
	m.t.Helper()
	if size := must(m.c.glimpse(1)).Size; size != uint64(windowAt+len(m.data)) {
		m.t.Fatalf("size %d, want %d", int(size)-windowAt, len(m.data))
	}
	for off := 0; off < len(m.data); {
		end := off + block
		for !m.suspect[off/block] && end < len(m.data) && !m.suspect[end/block] {
			end += block
		}
		want := m.data[off:min(end, len(m.data))]
		got, err := m.c.read(1, windowAt+uint64(off), len(want))
		if err != nil && (status.Of(err) != status.IO || !m.suspect[off/block]) {
			m.t.Fatalf("read at %d: %v", off, err)
		}
		m.twice[off/block] = m.twice[off/block] && (m.suspect[off/block] || m.relapse[off/block])
		if err == nil && m.twice[off/block] && !slices.Equal(got, want) {
			for i := range want {
				if m.tainted[off+i] {
					want[i] = 0
				}
			}
		}
		if err == nil && !slices.Equal(got, want) {
			m.t.Fatalf("wrong bytes at %d", off)
		}
		off = end
	}
}
