package osc

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/puzpuzpuz/xsync/v4"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/near"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file reads objects of an OST on this host from the files that it hands out (package near). Such a read takes a lock that the OST has
// served a READ under since it was connected to, so it knows the lock; and it counts only if the OST has not shut this client out by its
// end. Everything else goes over the import.

const (
	// nearFiles bounds the files that are open; past it all are closed, and opened again as they are read.
	nearFiles = 512
	// nearTell is after how many bytes the OST is told of them.
	nearTell = 16 << 20
)

// nearby is what an OSC has of an OST on its host.
type nearby struct {
	off  atomic.Bool // by the parameter near_reads
	link atomic.Pointer[nearLink]
	// active is the import's word that requests are allowed.
	active func() bool

	// connects counts CONNECTs: what was answered before the last one says nothing of the OST that is there now. Changed with mu held.
	connects atomic.Uint64

	mu     sync.Mutex
	pass   []byte // of the last CONNECT, until it was used; guarded by mu
	summed bool   // that OST has checksums; guarded by mu
}

// nearLink is one connection, with the files that came over it.
type nearLink struct {
	c     *near.Client
	since uint64 // nearby.connects when it was made
	files *xsync.Map[fid.ObjectID, *nearFile]
	read  atomic.Int64 // bytes that the OST was not told of

	summed bool // the OST has checksums; an older one has none
	sums   nearSums
	pages  sync.Pool // of *[near.BlockBytes]byte
}

type nearFile struct {
	lock atomic.Uint64 // the OST's handle of the last lock under which it served a READ
	file atomic.Pointer[near.File]

	mu   sync.Mutex // held while the file is asked for
	gone bool       // guarded by mu
}

// connected takes the pass that came with a CONNECT, and leaves the OST of before.
func (n *nearby) connected(pass []byte, summed bool) {
	n.mu.Lock()
	n.connects.Add(1)
	n.pass, n.summed = append([]byte(nil), pass...), summed
	old := n.link.Load()
	n.mu.Unlock()
	n.leave(old)
}

// leave closes a connection, if it is the one in use.
func (n *nearby) leave(l *nearLink) {
	if l == nil || !n.link.CompareAndSwap(l, nil) {
		return
	}
	if left := l.read.Swap(0); left > 0 {
		l.c.Tell(left)
	}
	l.c.Close()
	l.forgetAll()
}

// served notes that the OST has answered a READ under a lock, asked when connects was what is given: it serves, and knows the lock.
func (n *nearby) served(id fid.ObjectID, lock, connects uint64) {
	l := n.link.Load()
	if l == nil {
		l = n.dial(connects)
	}
	if l == nil || l.since != connects {
		return
	}
	f, _ := l.files.Load(id)
	if f == nil {
		if l.files.Size() >= nearFiles {
			l.forgetAll()
		}
		f, _ = l.files.LoadOrStore(id, new(nearFile))
	}
	f.lock.Store(lock)
}

// dial uses the pass, once. A client that is not near gets none, or reaches nobody.
func (n *nearby) dial(connects uint64) *nearLink {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.connects.Load() != connects {
		return nil
	}
	pass := n.pass
	n.pass = nil
	if len(pass) == 0 {
		return nil
	}
	c, err := near.Dial(pass)
	if err != nil {
		return nil
	}
	l := &nearLink{c: c, since: connects, files: xsync.NewMap[fid.ObjectID, *nearFile](), summed: n.summed}
	l.pages.New = func() any { return new([near.BlockBytes]byte) }
	n.link.Store(l) // With mu held, so that connected finds this one or none.
	return l
}

// readNear fills b from the object's file, with zeros behind its end; false says that the OST is to be asked.
func (o *Object) readNear(ctx context.Context, b []byte, off uint64, lock ldlm.Handle, awaited bool) bool {
	n := &o.osc.near
	l := n.link.Load()
	if l == nil || lock == 0 || n.off.Load() || !n.active() {
		return false
	}
	f, _ := l.files.Load(o.id)
	if f == nil {
		return false
	}
	h, held := o.osc.remote(lock)
	if !held || h != f.lock.Load() {
		return false
	}
	handover.WillWait(ctx) // for the disk
	begin := time.Now()
	file := f.file.Load()
	if file == nil {
		if file = f.open(l.c, o.id); file == nil {
			return false
		}
	}
	_, mirrored := ctx.(*Wait)
	k, err := nearRead{link: l, file: file, id: o.id, lock: h, cachedOnly: mirrored && l.summed}.verified(b, off)
	if err == errUnverified {
		return false
	}
	if err != nil || !l.c.Alive() {
		n.leave(l)
		return false
	}
	if awaited {
		o.osc.aheads.waited(uint64(len(b)), time.Since(begin))
	}
	o.osc.figs.nearBytes.Add(int64(len(b)))
	if l.read.Add(int64(k)) >= nearTell {
		l.c.Tell(l.read.Swap(0))
	}
	return true
}

// open asks for the file; nil when there is none to have.
func (f *nearFile) open(c *near.Client, id fid.ObjectID) *near.File {
	f.mu.Lock()
	defer f.mu.Unlock()
	file := f.file.Load()
	if file != nil || f.gone {
		return file
	}
	given, err := c.Open(id)
	if err != nil {
		f.gone = true
		return nil
	}
	file = near.NewFile(given)
	f.file.Store(file)
	return file
}

func (f *nearFile) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gone = true
	if file := f.file.Swap(nil); file != nil {
		go file.Close() //nolint:errcheck // It was only read, and its disk may hang. Who reads it ends first.
	}
}

// forget closes an object's file: its lock goes back, and maybe the object is destroyed, whose space an open file would keep.
func (n *nearby) forget(id fid.ObjectID) {
	if l := n.link.Load(); l != nil {
		l.sums.drop(id, whole)
		if f, ok := l.files.LoadAndDelete(id); ok {
			f.close()
		}
	}
}

func (l *nearLink) forgetAll() {
	l.files.Range(func(id fid.ObjectID, _ *nearFile) bool {
		if f, ok := l.files.LoadAndDelete(id); ok {
			f.close()
		}
		return true
	})
}

// registerNear enters the parameter that switches all this off.
func (c *OSC) registerNear(r *stats.Registry) {
	get := func() string {
		if c.near.off.Load() {
			return "0"
		}
		return "1"
	}
	r.Param(c.path("near_reads"), "1: objects of an OST on this host are read from its files; 0: over the network.", get, func(text string) error {
		switch strings.TrimSpace(text) {
		case "0":
			c.near.off.Store(true)
		case "1":
			c.near.off.Store(false)
		default:
			return fmt.Errorf("osc: near_reads is 0 or 1, not %q", text)
		}
		return nil
	})
}
