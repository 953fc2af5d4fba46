package ost_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
)

// fetchPair is two OSTs, whose MDT has hold 1 on all of object 1 at both. That of from has data, and is shared.
type fetchPair struct {
	from, to   *faulty
	data       []byte
	capability []byte
	// addresses is called by each fetch before it reads.
	addresses func() []string
}

func newFetchPair(t *testing.T) *fetchPair {
	p := &fetchPair{data: noise(1, 2*block+100), addresses: func() []string { return []string{"oss"} }}
	p.from = newFaulty(t, ost.Options{HoldTime: time.Hour})
	p.to = newFaulty(t, ost.Options{HoldTime: time.Hour, Transport: p.from.pipe, AddressesOf: func(string) []string { return p.addresses() }})
	must(p.from.c.write(1, 0, p.data))
	for p.capability == nil {
		p.capability = must(p.from.mdt().heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_HOLD, Hold: 1, End: extent.EOF, Share: true})).Capability
	}
	p.to.mdt().hold(1, 0)
	return p
}

func (p *fetchPair) request() *wirepb.HealRequest {
	return &wirepb.HealRequest{Verb: wirepb.HealRequest_FETCH, Hold: 1, End: 3 * block, Uid: 7,
		Source: &wirepb.FetchSource{Target: []byte(name), Object: &wirepb.Object{Id: 1, Capability: p.capability}, Hold: 1}}
}

// awaitEnd returns when hold 1 has given way to a client's write.
func awaitEnd(f *faulty) { must(f.c.write(1, 0, []byte("client"))) }

func TestFetchCopiesUpToTheSourcesEnd(t *testing.T) {
	p := newFetchPair(t)
	exports := p.from.ost.Target().Count()
	reply := must(p.to.mdt().heal(p.request()))
	if int(reply.Fetched) != len(p.data) || int(reply.Size) != len(p.data) || reply.OwnerOid != 1 {
		t.Errorf("a fetch of %d bytes: %v", len(p.data), reply)
	}
	if got := p.from.ost.Target().Count(); got != exports {
		t.Errorf("the source has %d exports, and had %d", got, exports)
	}
	must(p.to.mdt().heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_COMMIT}))
	p.to.device.Crash()
	p.to.restart(nil)
	p.to.c.wantBytes(1, 0, p.data)
}

func TestFetchWritesNothingWithoutSoundBytes(t *testing.T) {
	for name, c := range map[string]struct {
		spoil       func(p *fetchPair)
		unreachable bool
	}{
		"a damaged source": {spoil: func(p *fetchPair) { p.from.flip(1, block) }},
		"a released hold":  {spoil: func(p *fetchPair) { p.from.mdt().release(1) }},
		"an MDT that has lost the source": {spoil: func(p *fetchPair) {
			p.from.mdt().i.Reconnect()
			awaitEnd(p.from)
		}},
		"no address": {spoil: func(p *fetchPair) { p.addresses = func() []string { return nil } }, unreachable: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newFetchPair(t)
			c.spoil(p)
			reply := must(p.to.mdt().heal(p.request()))
			if len(reply.FetchError) == 0 || reply.Unreachable != c.unreachable || reply.Fetched != 0 || reply.Size != 0 {
				t.Errorf("the reply is %v", reply)
			}
		})
	}
}

// A fetch that waits for its source keeps no client waiting once its hold has ended, and leaves that client's bytes alone.
func TestFetchAfterItsHoldHasEnded(t *testing.T) {
	for name, end := range map[string]func(mdt *peer){
		"by RELEASE":          func(mdt *peer) { mdt.release(1) },
		"with its connection": func(mdt *peer) { mdt.i.Reconnect() },
	} {
		t.Run(name, func(t *testing.T) {
			p := newFetchPair(t)
			stalled, done := make(chan struct{}), make(chan error)
			p.addresses = func() []string {
				stalled <- struct{}{}
				<-stalled
				return []string{"oss"}
			}
			mdt := p.to.mdt()
			go func() {
				_, err := mdt.heal(p.request())
				done <- err
			}()
			<-stalled
			end(mdt)
			awaitEnd(p.to)
			close(stalled)
			if err := <-done; !errors.Is(err, status.BadHandle) && !errors.Is(err, status.TimedOut) { // The latter while it reconnects.
				t.Errorf("the fetch has ended with %v", err)
			}
			p.to.restart(nil) // It waits for all requests.
			if got := must(p.to.c.read(1, 0, block)); string(got) != "client" {
				t.Errorf("the object has %d bytes, and begins with %.6q", len(got), got)
			}
		})
	}
}

func TestFetchRefuses(t *testing.T) {
	p := newFetchPair(t)
	for name, c := range map[string]struct {
		change func(m *wirepb.HealRequest)
		want   error
	}{
		"no source":       {func(m *wirepb.HealRequest) { m.Source = nil }, status.Invalid},
		"no bytes":        {func(m *wirepb.HealRequest) { m.End = 0 }, status.Invalid},
		"too many bytes":  {func(m *wirepb.HealRequest) { m.End = wire.BulkMax + 1 }, status.Invalid},
		"no hold":         {func(m *wirepb.HealRequest) { m.Hold = 0 }, status.BadHandle},
		"an unknown hold": {func(m *wirepb.HealRequest) { m.Hold = 2 }, status.BadHandle},
	} {
		m := p.request()
		c.change(m)
		if _, err := p.to.mdt().heal(m); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestAnotherOSTOnlyReadsWhatIsShared(t *testing.T) {
	p := newFetchPair(t)
	_, err := p.from.tryConnect(t.Context(), rpc.KindOST, 8)
	wantKind(t, err, status.Refused)
	p.from.features = wire.FeatureFetch
	other := p.from.connect(rpc.KindOST, 9)
	for name, c := range map[string]struct {
		change func(m *wirepb.ReadRequest)
		want   error
	}{
		"the shared bytes":       {func(*wirepb.ReadRequest) {}, nil},
		"no capability":          {func(m *wirepb.ReadRequest) { m.Object.Capability = nil }, status.BadHandle},
		"another capability":     {func(m *wirepb.ReadRequest) { m.Object.Capability[0]++ }, status.BadHandle},
		"no object":              {func(m *wirepb.ReadRequest) { m.Object = nil }, status.Invalid},
		"another object":         {func(m *wirepb.ReadRequest) { m.Object.Id = 2 }, status.Access},
		"without the hold":       {func(m *wirepb.ReadRequest) { m.Lock = 0 }, status.Access},
		"beyond the first 4 MiB": {func(m *wirepb.ReadRequest) { m.Offset = wire.BulkMax - 1 }, status.Access},
	} {
		m := &wirepb.ReadRequest{Object: &wirepb.Object{Id: 1, Capability: bytes.Clone(p.capability)}, Lock: 1, Length: block}
		c.change(m)
		r := rpc.Request{Op: wire.OpRead, Body: m, Into: make([]byte, block)}
		err := other.i.Do(t.Context(), &r)
		if !errors.Is(err, c.want) || bytes.Equal(r.Into, p.data[:block]) != (c.want == nil) {
			t.Errorf("%s: %d bytes and %v, want %v", name, r.N, err, c.want)
		}
	}
	for _, op := range []wire.Op{wire.OpWrite, wire.OpPunch, wire.OpGlimpse, wire.OpHeal, wire.OpDestroy, wire.OpInspect, wire.OpDamaged, wire.OpStatfs} {
		_, err := other.do(op, nil, nil, nil)
		wantKind(t, err, status.Perm)
	}
}
