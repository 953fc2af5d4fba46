package ost

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"golang.org/x/sync/semaphore"
)

const (
	// fetchesMax bounds the fetches of an OST that have a buffer, of 4 MiB at most. Further ones wait.
	fetchesMax = 16
	// sourcesMax bounds an OST's connections to others. A further one replaces that which has been idle longest. There always is
	// one, since a place among the fetches is good for fewer than four sources.
	sourcesMax = 64
	// sourceIdleTime is how long a connection stays without a fetch, and twice that at most.
	sourceIdleTime = 15 * time.Second
	// sourceConnectTime is how long a fetch waits for a connection. It leaves time for a second address after a silent one.
	sourceConnectTime = 3 * time.Second
)

// source is the connection to another OST. The fields below imp are guarded by sources.mu.
type source struct {
	imp       *rpc.Import
	addresses []string
	users     int
	used      time.Time
}

// sources are the connections over which an OST fetches. They are made at first use.
type sources struct {
	options     rpc.ImportOptions // without target and addresses
	addressesOf func(target string) []string
	// fetches has a place for each caller of do.
	fetches *semaphore.Weighted
	// buffers has the memory for the sources of a COMBINE. Its places among the fetches bound that.
	buffers sync.Pool

	mu     sync.Mutex
	byName map[string]*source // nil when run has ended; guarded by mu
}

func newSources(o Options) *sources {
	s := &sources{addressesOf: o.AddressesOf, fetches: semaphore.NewWeighted(fetchesMax), byName: map[string]*source{}}
	s.options = rpc.ImportOptions{
		Transport: o.Transport, FSName: o.FSName, Peer: o.Name, Kind: rpc.KindOST, Features: wire.FeatureFetch,
		MaxInFlight: fetchesMax, RetryLimit: sourceConnectTime, CheckConnect: checkSource,
	}
	rand.Read(s.options.UUID[:]) //nolint:errcheck // It never fails.
	return s
}

func checkSource(r *wirepb.ConnectReply) error {
	if !wire.Features(r.Features).Has(wire.FeatureFetch) {
		return status.Errorf(status.Refused, "the source is too old to serve another OST")
	}
	return nil
}

// do sends a request to an OST, as rpc.Import.Do does. Precondition: the caller has a place in s.fetches.
func (s *sources) do(ctx context.Context, name string, r *rpc.Request) error {
	var addresses []string
	if s.addressesOf != nil {
		addresses = s.addressesOf(name)
	}
	if len(addresses) == 0 {
		return status.Errorf(status.WrongTarget, "no address of %.80q is known", name)
	}
	to, replaced, err := s.acquire(name, addresses)
	if err != nil {
		return err
	}
	defer s.release(to)
	if replaced != nil {
		replaced.close()
	}
	return to.imp.Do(ctx, r)
}

// acquire returns the source of a name, which stays open until release. The caller closes the one that it has replaced, if any.
func (s *sources) acquire(name string, addresses []string) (found, replaced *source, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName == nil {
		return nil, nil, status.Stopping
	}
	found = s.byName[name]
	if found == nil {
		found, err = s.open(name, addresses)
		if err != nil {
			return nil, nil, err
		}
		replaced = s.makeRoomLocked()
		s.byName[name] = found
	}
	if !slices.Equal(found.addresses, addresses) {
		found.addresses = addresses
		found.imp.SetAddresses(addresses)
	}
	found.users++
	return found, replaced, nil
}

func (s *sources) release(used *source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	used.users--
	used.used = time.Now()
}

// open begins to connect, and does not wait.
func (s *sources) open(name string, addresses []string) (*source, error) {
	options := s.options
	options.Target = name
	options.Addresses = addresses
	imp, err := rpc.NewImport(options)
	if err != nil {
		return nil, err
	}
	_ = imp.Connect(endedContext()) // The import goes on trying, and Do reports the result.
	return &source{imp: imp, addresses: addresses}, nil
}

// close cuts the connection without waiting for the other OST, which keeps no state for it.
func (s *source) close() { _ = s.imp.Close(endedContext()) }

func endedContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// makeRoomLocked removes and returns the source that has been idle longest, if there are sourcesMax.
func (s *sources) makeRoomLocked() (oldest *source) {
	if len(s.byName) < sourcesMax {
		return nil
	}
	oldestName := ""
	for name, other := range s.byName {
		if other.users == 0 && (oldest == nil || other.used.Before(oldest.used)) {
			oldest = other
			oldestName = name
		}
	}
	delete(s.byName, oldestName)
	return oldest
}

// run closes idle connections until ctx ends, and then all.
func (s *sources) run(ctx context.Context) {
	tick := time.NewTicker(sourceIdleTime)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			s.closeIdle(now.Add(-sourceIdleTime))
		case <-ctx.Done():
			s.closeAll()
			return
		}
	}
}

// closeIdle closes the connections that have had no fetch since a time.
func (s *sources) closeIdle(since time.Time) {
	var idle []*source
	s.mu.Lock()
	for name, other := range s.byName {
		if other.users == 0 && other.used.Before(since) {
			idle = append(idle, other)
			delete(s.byName, name)
		}
	}
	s.mu.Unlock()
	for _, other := range idle {
		other.close()
	}
}

func (s *sources) closeAll() {
	s.mu.Lock()
	all := s.byName
	s.byName = nil
	s.mu.Unlock()
	for _, other := range all {
		other.close()
	}
}
