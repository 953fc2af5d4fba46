package ost

import (
	"crypto/rand"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
)

// capabilityBytes is the length of a shared hold's capability. It is random, so it needs no key and ends with the hold.
const capabilityBytes = 16

// share is what a capability allows: to read some bytes under a hold of an MDT.
type share struct {
	wanted
	mdt *target.Export
	// generation is the export's when the hold began.
	generation uint64
}

// shares are the shared holds of an OST, of which each MDT has holdsMax at most. It is the rpc.Session of all other OSTs.
type shares struct {
	mu           sync.Mutex
	byCapability map[string]share // guarded by mu
}

// add shares the beginning of a hold, as far as one request reaches, and returns the capability.
func (s *shares) add(mdt *target.Export, hold wanted) []byte {
	capability := make([]byte, capabilityBytes)
	rand.Read(capability) //nolint:errcheck // It never fails.
	hold.ext.End = hold.ext.Start + min(hold.ext.Len(), wire.BulkMax)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byCapability == nil {
		s.byCapability = map[string]share{}
	}
	s.byCapability[string(capability)] = share{wanted: hold, mdt: mdt, generation: mdt.Generation()}
	return capability
}

func (s *shares) remove(capability []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byCapability, string(capability))
}

func (s *shares) find(capability []byte) (share, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, ok := s.byCapability[string(capability)]
	return found, ok
}

// connect is Connect for another OST. That gets no export: it has no state here, and no recovery waits for it.
func (s *shares) connect(t *target.Target, r *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	if err := t.CheckConnect(r); err != nil {
		return nil, nil, err
	}
	if !wire.Features(r.Features).Has(wire.FeatureFetch) {
		return nil, nil, status.Errorf(status.Refused, "%s admits another OST only to fetch copies", t.Name())
	}
	reply := &wirepb.ConnectReply{
		Generation: s.Generation(), Instance: t.Instance(), Features: uint64(wire.FeatureFetch), MaxRpcsInFlight: fetchesMax,
	}
	return s, reply, nil
}

// Serve implements rpc.Session. A read that its capability allows runs as a request of the hold's MDT, so whatever ends that
// MDT's requests or waits for them includes it.
func (s *shares) Serve(e *env.Env, c *rpc.Call) error {
	if c.Header.Op == wire.OpDisconnect {
		return nil
	}
	if c.Header.Op != wire.OpRead {
		return status.Errorf(status.Perm, "an OST may only read from another one, not send %v", c.Header.Op)
	}
	var m wirepb.ReadRequest
	if err := c.Decode(&m); err != nil {
		return err
	}
	id, err := objectOf(m.Object)
	if err != nil {
		return err
	}
	if err := checkRange(m.Offset, uint64(m.Length)); err != nil {
		return err
	}
	allowed, ok := s.find(m.Object.Capability)
	if !ok {
		return status.Errorf(status.BadHandle, "no hold on object %v has this capability", id)
	}
	ext := extent.Extent{Start: m.Offset, End: m.Offset + uint64(m.Length)}
	if id != allowed.id || m.Lock != allowed.lock || ext.Start < allowed.ext.Start || ext.End > allowed.ext.End {
		return status.Errorf(status.Access, "the capability is not for bytes %v of object %v under hold %d", ext, id, m.Lock)
	}
	c.Header.Generation = allowed.generation
	err = allowed.mdt.Serve(e, c)
	if status.Of(err) == status.NotConnected { // That is about the MDT's connection. The sender would drop its own.
		return status.Errorf(status.BadHandle, "the hold on object %v has ended", id)
	}
	return err
}

// LastCommitted implements rpc.Session.
func (*shares) LastCommitted() wire.Transno { return 0 }

// Generation implements rpc.Session.
func (*shares) Generation() uint64 { return 1 }

// Disconnected implements rpc.Session.
func (*shares) Disconnected(*rpc.Conn) {}
