package coherence

import (
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	records "github.com/strakefs/strake/fs/internal/kernelcache"
)

// This file checks decideCaching against a model of two mounts that have one handle each on a file of one page. Each mount stores into
// its own byte of the page. The kernel reports no store, and writes whole pages back.

const (
	lostStore   fault = "the write-back of a page undoes another mount's store"
	unmappable  fault = "a readable handle cannot be mapped shared"
	staleAppend fault = "an append goes to the kernel's idea of the end"
	needless    fault = "a handle bypasses the page cache although nobody conflicts with it"
)

// sharingMount is one mount of the model.
type sharingMount struct {
	flags        uint32
	open, closed bool
	role         records.Writer
	decision     caching
	// cached says that the kernel has the page, exclusive that it lies under a write lock, and dirty that it was stored into.
	cached, exclusive, dirty bool
	page                     [2]bool
}

// sharing is one state of the model. It is comparable.
type sharing struct {
	directMmap bool
	mounts     [2]sharingMount
	// stored has the bytes that were stored into, and file those that the servers have.
	stored, file [2]bool
	fault        fault
}

type policy func(openFacts) caching

func (s *sharing) open(me int, decide policy) bool {
	m, other := &s.mounts[me], &s.mounts[1-me]
	if m.open || m.closed {
		return false
	}
	access := m.flags & syscall.O_ACCMODE
	m.open = true
	m.decision = decide(openFacts{flags: m.flags, others: other.role, directMmap: s.directMmap, seesThread: true, seesCall: true})
	if access != syscall.O_RDONLY {
		m.role = records.ActiveWriter
	}
	direct := m.decision.openFlags(m.flags)&fuse.FOPEN_DIRECT_IO != 0
	const special = syscall.O_APPEND | syscall.O_DIRECT
	conflicts := other.role == records.ActiveWriter || other.role == records.IdleWriter && access != syscall.O_RDONLY
	switch {
	case direct && !s.directMmap && access != syscall.O_WRONLY && m.flags&special != special:
		s.fault = unmappable
	case !direct && m.flags&syscall.O_APPEND != 0 && !m.decision.forced:
		s.fault = staleAppend
	case direct && m.flags&special == 0 && !conflicts:
		s.fault = needless
	}
	return true
}

// recall takes a mount's lock: its page is written back and dropped.
func (s *sharing) recall(me int) {
	m, other := &s.mounts[me], &s.mounts[1-me]
	if m.dirty {
		if !m.exclusive && other.dirty { // The write-back needs a write lock, whose recall brings the other page first.
			s.file = other.page
			other.dirty = false
		}
		other.cached = false
		if s.file[1-me] && !m.page[1-me] {
			s.fault = lostStore
		}
		s.file = m.page
	}
	m.cached = false
	m.exclusive = false
	m.dirty = false
}

// fill is a page fault.
func (s *sharing) fill(me int, _ policy) bool {
	m, other := &s.mounts[me], &s.mounts[1-me]
	if !m.open || m.cached || m.flags&syscall.O_ACCMODE == syscall.O_WRONLY {
		return false
	}
	if m.decision.joins || other.exclusive {
		s.recall(1 - me)
	}
	m.cached = true
	m.exclusive = m.decision.joins
	m.page = s.file
	return true
}

func (s *sharing) store(me int, _ policy) bool {
	m := &s.mounts[me]
	if !m.open || !m.cached || m.flags&syscall.O_ACCMODE != syscall.O_RDWR || s.stored[me] {
		return false
	}
	m.page[me] = true
	m.dirty = true
	s.stored[me] = true
	return true
}

// stepDown leaves a mount's mappings as they are.
func (s *sharing) stepDown(me int, _ policy) bool {
	m := &s.mounts[me]
	if m.role != records.ActiveWriter {
		return false
	}
	m.role = records.IdleWriter
	return true
}

func (s *sharing) close(me int, _ policy) bool {
	m := &s.mounts[me]
	if !m.open {
		return false
	}
	s.recall(me)
	m.open = false
	m.closed = true
	m.role = records.NoWriter
	return true
}

// faultsOfPolicy visits every order of the steps, for all flags of both opens and both kinds of kernels.
func faultsOfPolicy(decide policy) map[fault]bool {
	var allFlags []uint32
	for _, access := range []uint32{syscall.O_RDONLY, syscall.O_WRONLY, syscall.O_RDWR} {
		allFlags = append(allFlags, access, access|syscall.O_APPEND, access|syscall.O_DIRECT, access|syscall.O_APPEND|syscall.O_DIRECT)
	}
	var pending []sharing
	for _, first := range allFlags {
		for _, second := range allFlags {
			mounts := [2]sharingMount{{flags: first}, {flags: second}}
			pending = append(pending, sharing{mounts: mounts}, sharing{mounts: mounts, directMmap: true})
		}
	}
	steps := []func(*sharing, int, policy) bool{(*sharing).open, (*sharing).fill, (*sharing).store, (*sharing).stepDown, (*sharing).close}
	found, seen := map[fault]bool{}, map[sharing]bool{}
	for ; len(pending) > 0; pending = pending[1:] {
		if s := pending[0]; s.fault != "" {
			found[s.fault] = true
			continue
		}
		for i := range 2 * len(steps) {
			next := pending[0]
			if steps[i/2](&next, i%2, decide) && !seen[next] {
				seen[next] = true
				pending = append(pending, next)
			}
		}
	}
	return found
}

func TestThePolicyHasNoFaultInTheModel(t *testing.T) {
	if found := faultsOfPolicy(decideCaching); len(found) > 0 {
		t.Error(found)
	}
}

// TestModelFindsTheFaultsOfOtherPolicies shows that each part of the policy is needed.
func TestModelFindsTheFaultsOfOtherPolicies(t *testing.T) {
	idleCountsAs := func(writers records.Writer) policy {
		return func(f openFacts) caching {
			f.others = pick(f.others == records.IdleWriter, writers, f.others)
			return decideCaching(f)
		}
	}
	for want, decide := range map[fault]policy{
		lostStore: idleCountsAs(records.NoWriter),
		needless:  idleCountsAs(records.ActiveWriter),
		unmappable: func(f openFacts) caching {
			f.directMmap = true
			return decideCaching(f)
		},
		staleAppend: func(f openFacts) caching {
			f.flags &^= syscall.O_APPEND
			return decideCaching(f)
		},
	} {
		if found := faultsOfPolicy(decide); !found[want] {
			t.Errorf("found %v, want %q", found, want)
		}
	}
}

func TestCallersThatCannotBeSeenBypassThePages(t *testing.T) {
	for name, c := range map[string]struct {
		facts openFacts
		want  records.BypassReason
	}{
		"an unseen reader":                   {openFacts{directMmap: true}, records.BypassUnseen},
		"the same, where it could not map":   {openFacts{}, records.NotBypassed},
		"a reader whose call is not seen":    {openFacts{directMmap: true, seesThread: true}, records.NotBypassed},
		"a writer whose call is not seen":    {openFacts{flags: syscall.O_WRONLY, seesThread: true}, records.BypassUnseen},
		"the writer of a stream, for speed ": {openFacts{flags: syscall.O_WRONLY, stream: true, seesThread: true, seesCall: true}, records.BypassStream},
	} {
		if got := decideCaching(c.facts).bypass; got != c.want {
			t.Errorf("%s: reason %d, want %d", name, got, c.want)
		}
	}
}
