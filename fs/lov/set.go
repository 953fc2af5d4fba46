package lov

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/dom"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/permit"
)

// Source makes OSCs at their first use. Its methods wait for no request.
type Source interface {
	// Open adds the OSC of an OST to the set, unless it is there, and returns it. It returns nil if the file system has no such OST.
	Open(layout.OSTIndex) *osc.OSC
	// OpenAll does so for every OST.
	OpenAll()
	// OnDemand reports whether the mount connects only to the OSTs that it uses.
	OnDemand() bool
}

// Set is the OSCs of a mount by OST index. It may grow and shrink. Safe for concurrent use.
type Set struct {
	mu   sync.RWMutex
	oscs map[layout.OSTIndex]*osc.OSC // guarded by mu

	source   Source // nil: all OSCs come by Add
	kernel   osc.Kernel
	issuer   permit.Issuer // nil: no capability is renewed
	dom      *dom.Set      // nil: no file has a DoM component
	mdc      *mdc.MDC      // set with dom
	pins     sync.Pool     // of *pins
	watches  sync.Pool     // of *Watch
	copyPins sync.Pool     // of *copyPins
	// shardBuffers has a *[]byte for each shard that is read to be decoded.
	shardBuffers sync.Pool
	siblings     siblings
	copies       Copies // nil: no file is mirrored
	codes        Codes  // nil: no file has an erasure code
	spread       uint16 // random, so that clients begin their reads on different copies
	limits       atomic.Pointer[ReadAhead]
	ahead        readAheadStats

	// permitsOf and reissued are set by SetPermits and SetReissued.
	permitsOf atomic.Pointer[func(fid.FID) *permit.Ring]
	reissued  atomic.Pointer[map[fid.FID][]byte]

	// running counts calls that go on although their caller was interrupted, and the commits of AwaitShortening.
	running sync.WaitGroup
}

// NewSet returns a set of these OSCs.
func NewSet(oscs ...*osc.OSC) *Set {
	s := &Set{oscs: make(map[layout.OSTIndex]*osc.OSC, len(oscs)), spread: uint16(rand.Uint32())}
	for _, o := range oscs {
		s.Add(o)
	}
	return s
}

// Add enters an OSC. Open files that miss it find it from now on.
// Precondition: its index is not in the set.
func (s *Set) Add(o *osc.OSC) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.oscs[o.Index()] != nil {
		panic(fmt.Sprintf("lov: OST %d twice", o.Index()))
	}
	s.oscs[o.Index()] = o
	o.Attach(&s.kernel)
}

// Remove takes out the OSC of an OST that no file uses any more. The caller closes it.
func (s *Set) Remove(i layout.OSTIndex) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.oscs, i)
}

// SetIssuer says who renews capabilities. Precondition: no file was opened yet.
func (s *Set) SetIssuer(i permit.Issuer) { s.issuer = i }

// SetSource says who makes the OSCs that the set lacks. Precondition: the set is not in use yet.
func (s *Set) SetSource(source Source) { s.source = source }

// OnDemand reports whether the mount connects only to the OSTs that it uses. Statfs would connect to all.
func (s *Set) OnDemand() bool { return s.source != nil && s.source.OnDemand() }

// Get returns the OSC of an index, nil if there is no such OST.
func (s *Set) Get(i layout.OSTIndex) *osc.OSC {
	s.mu.RLock()
	c := s.oscs[i]
	s.mu.RUnlock()
	if c == nil && s.source != nil {
		return s.source.Open(i)
	}
	return c
}

// All returns the OSCs that have been made, in order of index.
func (s *Set) All() []*osc.OSC {
	s.mu.RLock()
	list := make([]*osc.OSC, 0, len(s.oscs))
	for _, o := range s.oscs {
		list = append(list, o)
	}
	s.mu.RUnlock()
	slices.SortFunc(list, func(a, b *osc.OSC) int { return cmp.Compare(a.Index(), b.Index()) })
	return list
}

// OSTSpace is one OST's answer to Statfs.
type OSTSpace struct {
	Index layout.OSTIndex
	Name  string
	osc.Space
	// Err says why the OST did not answer; Space is zero then.
	Err error
}

// Space is the sum of what the OSTs told, and each one's answer in order of index.
type Space struct {
	osc.Space
	OSTs []OSTSpace
}

// statfsWait is how long df waits for an OST that is away: people are watching.
const statfsWait = 2 * time.Second

// Statfs asks all OSTs in parallel. One that has not answered after two seconds, or when ctx ends, has its error in its
// entry and is left out of the sum. The error is that of the OSTs when none answered.
func (s *Set) Statfs(ctx context.Context) (Space, error) {
	ctx, cancel := context.WithTimeout(ctx, statfsWait)
	defer cancel()
	if s.source != nil {
		s.source.OpenAll()
	}
	oscs := s.All()
	out := Space{OSTs: make([]OSTSpace, len(oscs))}
	var g sync.WaitGroup
	for i, o := range oscs {
		g.Go(func() {
			e := &out.OSTs[i]
			e.Index, e.Name = o.Index(), o.Name()
			e.Space, e.Err = o.Statfs(ctx)
		})
	}
	g.Wait()
	var errs []error
	for _, e := range out.OSTs {
		out.Space.Add(e.Space)
		if e.Err != nil {
			errs = append(errs, e.Err)
		}
	}
	if len(errs) == len(oscs) {
		return out, errors.Join(errs...)
	}
	return out, nil
}

// SyncAll writes back all dirty data and makes everything durable on every OST. It waits for all, and returns what
// failed.
func (s *Set) SyncAll(ctx context.Context) error {
	oscs := s.All()
	errs := make([]error, len(oscs))
	var g sync.WaitGroup
	for i, o := range oscs {
		g.Go(func() { errs[i] = o.Sync(ctx) })
	}
	g.Wait()
	return errors.Join(errs...)
}

// Close waits until interrupted calls have ended, or until ctx ends. They end with their request's answer, or when
// their OSC is closed. Close the set's OSCs first.
func (s *Set) Close(ctx context.Context) error {
	done := make(chan struct{})
	go func() {
		s.running.Wait()
		s.kernel.Close()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("lov: close: %w", ctx.Err())
	}
}
