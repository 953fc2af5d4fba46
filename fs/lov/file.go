package lov

import (
	"context"
	"fmt"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/internal/base/longlock"
)

// Owner is whom a file's space is charged to.
type Owner = osc.Owner

// File is one file's data: its layout, and this client's dirty data of it. Safe for concurrent use.
type File struct {
	set *Set
	fid fid.FID
	// view is the layout with its objects. Calls load it once, by use.
	view   atomic.Pointer[view]
	follow following
	gate   gate
	tail   gate   // appends, one at a time
	reader Reader // of calls that bring none
	// locked: the OSTs' objects are used under locks.
	locked atomic.Bool
	length length
	news   news
	// shortening has the truncates that a report of the size waits for.
	shortening shortening
	// sum is the file's blocks of 512 bytes as SetKnown said. They hold until this client changes an object.
	sum atomic.Uint64
	// glimpsed says that the OSTs were asked since: sum is older than what they said, or was never told.
	glimpsed atomic.Bool
	// exclusive says that size is the truth.
	exclusive atomic.Bool
	losses    atomic.Uint32
	job       osc.Job
	permits   permit.Ring

	// mappable says that the kernel's pages may be stored into: see SetMappable.
	mappable atomic.Bool

	// These are for mirrored files.
	failover failover
	writes   rangeLock

	objMu longlock.Mutex // held while objects are made
	owner Owner          // guarded by objMu
	viewParts

	mu     sync.Mutex
	failed Failure   // guarded by mu
	untold bool      // guarded by mu: nobody has taken it
	mtime  attr.Time // guarded by mu: of the newest write
}

// Open returns a file's data. It does no I/O. The file keeps l, which must not change any more; a layout without
// objects is a file that can be read as zeros and not be written. Its layout stays as it is unless Follow is called. Errors are of kind Invalid.
func (s *Set) Open(id fid.FID, l *layout.Layout, o Owner) (*File, error) {
	if err := l.Check(); err != nil {
		return nil, fmt.Errorf("lov: %v: %w", id, err)
	}
	if err := s.checkKinds(id, l); err != nil {
		return nil, err
	}
	f := &File{set: s, fid: id, owner: o, gate: newGate(), tail: newGate()}
	f.permits.File, f.permits.Issuer = id, s.issuer
	f.objMu.Lock()
	defer f.objMu.Unlock()
	f.view.Store(f.viewLocked(l))
	return f, nil
}

// Permits are the file's capabilities.
func (f *File) Permits() *permit.Ring { return &f.permits }

// SetJob says which job works on the file from now on, for the OSTs' statistics. job must not be changed afterwards.
func (f *File) SetJob(job []byte) { f.job.Set(job) }

// SetUser says which user works on the file from now on, for the OSTs' queues.
func (f *File) SetUser(uid uint32) { f.job.SetUser(uid) }

// SetGroup names the primary group of that user.
func (f *File) SetGroup(gid uint32) { f.job.SetGroup(gid) }

// Job returns what SetJob, SetUser and SetGroup were given.
func (f *File) Job() (job []byte, uid, gid uint32) { return f.job.Get() }

// enter lets a call in beside others. Its locks are pinned already: whoever is inside waits for no lock, so that who has one pinned may
// wait to get in.
func (f *File) enter(ctx context.Context, v *view) error {
	if err := f.gate.share(ctx); err != nil {
		return f.fail(err)
	}
	if v.left() {
		f.gate.leave()
		return errLeft
	}
	return nil
}

func (f *File) fail(err error) error { return fmt.Errorf("lov: %v: %w", f.fid, err) }

// Losses counts the times that accepted data was lost: since then the file may be shorter than Size.
func (f *File) Losses() uint32 { return f.losses.Load() }

// Unsure tells that the targets know better how long the file is. It implements dom.Holder.
func (f *File) Unsure() {
	f.losses.Add(1)
	f.exclusive.Store(false)
}

// WriteFailed keeps the first error until somebody is told.
func (f *File) WriteFailed(err error) {
	f.Unsure()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.untold {
		f.failed.Err, f.untold = err, true
	}
	f.failed.Number++
}

// Failure is a delayed error, numbered from 1.
type Failure struct {
	Number uint64
	Err    error
}

// LastFailure is the newest delayed error, whether somebody has taken it or not; zero for none.
func (f *File) LastFailure() Failure {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failed
}

// TakeError returns the delayed error that nobody was told yet, and forgets it. It does not wait; Flush does.
func (f *File) TakeError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.untold {
		return nil
	}
	f.untold = false
	return f.failed.Err
}

// Size is the file's size in bytes as far as this client knows: what SetSize said, grown by writes, set by truncates.
func (f *File) Size() uint64 { return f.length.now.Load() }

// SetSize tells the file its size, from the MDT's attributes.
// Precondition: no call that changes the file is running; see Watch.
func (f *File) SetSize(n uint64) { f.length.now.Store(n) }

// SetKnown tells the file its size and its blocks of 512 bytes as the MDT has them.
// Precondition: as for SetSize, and nothing is dirty.
func (f *File) SetKnown(size, blocks uint64) {
	f.SetSize(size)
	f.SetBlocks(size, blocks)
}

// SetBlocks tells a file of size bytes its blocks as the MDT has them; what a Glimpse finds is known without. If the OSTs have not said the
// same, it shares them out among the objects, as in a file without holes.
// Precondition: nobody writes the file.
func (f *File) SetBlocks(size, blocks uint64) {
	blocks -= min(blocks, f.HeadBlocks())
	f.sum.Store(blocks)
	f.glimpsed.Store(false)
	if u := f.sumUsage(); u.Sure && u.Blocks == blocks {
		return // as the OSTs have said
	}
	v := f.view.Load()
	var all, sum uint64
	v.eachCut(size, func(_ int, _, data uint64) { all += blocksOf(data) })
	last := len(v.stripes) - 1
	v.eachCut(size, func(i int, cut, data uint64) {
		share := blocksOf(data)
		if blocks < all {
			// In 128 bits: a file of exabytes has that many blocks on paper.
			hi, lo := bits.Mul64(share, blocks)
			share, _ = bits.Div64(hi, lo, all)
		}
		if i == last {
			share = blocks - min(sum, blocks)
		}
		sum += share
		v.stripes[i].setSpace(cut, share, len(v.stripes) == 1 || blocks == 0)
	})
}

// SetExclusive tells whether the size kept here is the truth: nobody else can change it, because the caller holds the MDT's
// lock that covers it and this client is the only writer, or there is none. Before it is set the size must have been told
// by SetKnown or Watch.Known; it must be cleared before that lock goes back. A file begins with false.
func (f *File) SetExclusive(on bool) { f.exclusive.Store(on) }

// blocksOf is how many blocks of 512 bytes an object of n bytes takes on a host with pages of 4 KiB.
func blocksOf(n uint64) uint64 { return (n + 4095) / 4096 * 8 }

// Chown changes whom writes sent from now on are charged to, those of data that is dirty already too.
func (f *File) Chown(o Owner) {
	f.objMu.Lock()
	defer f.objMu.Unlock()
	f.owner = o
	for object := range f.view.Load().usableStripes {
		object.Chown(o)
	}
}

// Reachable reports whether each stripe has a copy whose OST answers.
func (f *File) Reachable() bool {
	stripes := f.view.Load().stripes
	for i := range stripes {
		if !stripes[i].reachable() {
			return false
		}
	}
	return true
}

// Dirty is how many bytes of the objects are dirty or unanswered.
func (f *File) Dirty() int64 {
	var n int64
	for o := range f.view.Load().usableStripes {
		n += o.Dirty()
	}
	return n
}

// Usage tells the file's blocks as far as this client knows. Sure: no object's are missing, so that nothing but dirty data is guessed.
// At is the sum over the objects.
func (f *File) Usage() osc.Usage {
	u := f.sumUsage()
	if !u.Sure && !u.Changed && !f.glimpsed.Load() {
		// Nobody knows the objects' shares, but the file's blocks are known.
		u.Blocks, u.Sure = f.sum.Load()+u.Unsent, true
	}
	return u
}

func (f *File) sumUsage() osc.Usage {
	sum := osc.Usage{Sure: true}
	v := f.view.Load()
	for i := range v.stripes {
		u := v.stripes[i].usage()
		sum.Blocks, sum.Unsent, sum.At = sum.Blocks+u.Blocks, sum.Unsent+u.Unsent, sum.At+u.At
		sum.Sure, sum.Changed, sum.Guessed = sum.Sure && u.Sure, sum.Changed || u.Changed, sum.Guessed || u.Guessed
	}
	return sum
}

// Discard drops dirty data unsent and forgets delayed errors: the file is unlinked and closed. What is on its way is
// not recalled.
func (f *File) Discard() {
	for o := range f.view.Load().usableStripes {
		o.Discard()
	}
	_ = f.TakeError()
}

// Close ends the use of the file. Nothing is waited for; data that is still being written back is not harmed, only its
// errors have nobody left to be told to.
// Precondition: no handle is left.
func (f *File) Close() {
	for o := range f.view.Load().usableStripes {
		o.Start(extent.Extent{End: extent.EOF})
		o.DropAhead()
	}
	f.objMu.Lock()
	defer f.objMu.Unlock()
	f.viewParts.close()
}
