package peers

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/rules/placement"
)

// Options of a Set.
type Options struct {
	FSName string
	FSUUID []byte
	// Self is this MDT's index, and Server says which process serves it.
	Self      uint32
	Server    string
	Transport rpc.Transport
	// Addresses returns those of a target that this process can reach. It returns at least one.
	Addresses func(*wirepb.Target) []string
	Log       *slog.Logger
	// FailPoints may be nil. Its delay_request takes a verb for an operation, and the verb with "_reply" for the time after its handler.
	FailPoints *failpoint.Set
}

// Set is the MDTs as one start of one of them sees them. Safe for concurrent use.
type Set struct {
	o        Options
	life     context.Context
	end      context.CancelFunc
	running  sync.WaitGroup
	handlers sync.Map // of handler, by verb
	// all and open are placement.MDTs.
	all, open atomic.Uint64
	lastCall  atomic.Uint64
	instance  atomic.Uint64

	mu       sync.Mutex
	links    [fid.MaxMDTs]*link // guarded by mu
	watchers []Watcher          // guarded by mu
}

// Watcher runs for one connection to an MDT. ctx ends when another connection takes its place, the MDT is removed, or the Set is
// closed. Calls for one MDT do not overlap. A Watcher that returns early is called again after a pause.
type Watcher func(ctx context.Context, mdt uint32)

// New returns a Set that knows only its own MDT. Close it.
func New(o Options) *Set {
	s := &Set{o: o}
	s.life, s.end = context.WithCancel(context.Background())
	s.all.Store(uint64(placement.MDTs(0).With(0).With(o.Self)))
	return s
}

// Self is this MDT's index.
func (s *Set) Self() uint32 { return s.o.Self }

// Name is the name of an MDT, such as strake-MDT0001.
func (s *Set) Name(mdt uint32) string { return admin.MDTName(s.o.FSName, mdt) }

// All has every MDT of the file system, this one included.
func (s *Set) All() placement.MDTs { return placement.MDTs(s.all.Load()) }

// Others is All without this MDT.
func (s *Set) Others() placement.MDTs { return s.All().Without(s.o.Self) }

// Open has the MDTs that the configuration calls active: they take new directories.
func (s *Set) Open() placement.MDTs { return placement.MDTs(s.open.Load()) }

// Reaches reports whether an MDT is connected, or is this one.
func (s *Set) Reaches(mdt uint32) bool {
	l := s.linkTo(mdt)
	return mdt == s.o.Self || (l != nil && l.imp.State() == rpc.StateFull)
}

func (s *Set) linkTo(mdt uint32) *link {
	if mdt >= fid.MaxMDTs {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.links[mdt]
}

// Watch adds a Watcher of the connections to all other MDTs, present and future.
func (s *Set) Watch(w Watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchers = append(s.watchers, w)
	for _, l := range s.links {
		if l != nil {
			s.running.Go(func() { l.watch(w) })
		}
	}
}

// Follow connects to the new MDTs of a configuration, follows those that have moved, and drops removed ones. It does not wait.
func (s *Set) Follow(c *wirepb.Config) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil || !bytes.Equal(c.GetFsUuid(), s.o.FSUUID) {
		return
	}
	all, open := placement.MDTs(0).With(0).With(s.o.Self), placement.MDTs(0)
	var others []*wirepb.Target
	for _, t := range c.Targets {
		if t.Kind != mgc.KindMDT || t.Index >= fid.MaxMDTs {
			continue
		}
		all = all.With(t.Index)
		if t.Active {
			open = open.With(t.Index)
		}
		if t.Index != s.o.Self {
			others = append(others, t)
		}
	}
	s.all.Store(uint64(all)) // Before a Watcher hears of a new MDT.
	s.open.Store(uint64(open))
	for _, t := range others {
		s.followLocked(c, t)
	}
	for mdt, l := range s.links {
		if l != nil && !all.Has(l.mdt) {
			s.links[mdt] = nil
			l.end()
		}
	}
}

func (s *Set) followLocked(c *wirepb.Config, t *wirepb.Target) {
	l := s.links[t.Index]
	if l == nil {
		var err error
		if l, err = s.newLink(t); err != nil {
			s.o.Log.Error("an MDT cannot be reached", "target", string(t.Name), "err", err)
			return
		}
		s.links[t.Index] = l
		s.running.Go(l.closeAtEnd)
		for _, w := range s.watchers {
			s.running.Go(func() { l.watch(w) })
		}
	}
	l.imp.SetReplicasOf(c, t)
	l.imp.SetAddresses(s.o.Addresses(t))
	l.expect(t.Instance)
	l.imp.Start()
}

// Close ends all connections, and waits for the handlers and watchers, whose contexts end.
func (s *Set) Close() {
	s.mu.Lock()
	s.end()
	s.mu.Unlock()
	s.running.Wait()
}

// enter makes Close wait for running.Done, unless the Set is closed.
func (s *Set) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil {
		return false
	}
	s.running.Add(1)
	return true
}
