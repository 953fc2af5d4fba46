package ost_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
)

func (p *peer) heal(m *wirepb.HealRequest) (*wirepb.HealReply, error) {
	r := &wirepb.HealReply{}
	m.Object = object(1)
	_, err := p.do(wire.OpHeal, m, r, nil)
	return r, err
}

// tryHold asks for a hold on all of object 1, and reports whether it is granted.
func (p *peer) tryHold(number uint64, fence uint32) bool {
	return !must(p.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_HOLD, Hold: number, End: extent.EOF, Write: true, Fence: fence})).Waiting
}

func (p *peer) hold(number uint64, fence uint32) {
	for !p.tryHold(number, fence) {
	}
}

func (p *peer) release(number uint64) {
	must(p.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_RELEASE, Hold: number}))
}

func (p *peer) writeAs(lock uint64, gen uint32) error {
	o := object(1)
	o.LayoutGen = gen
	_, err := p.do(wire.OpWrite, &wirepb.WriteRequest{Object: o, Lock: lock}, nil, []byte("x"))
	return err
}

func (m *mount) lockAs(mode ldlm.Mode, gen uint32) error {
	g, err := m.cache.Acquire(m.t.Context(), &lockcache.Request{Res: res(1), Mode: mode, Extent: extent.Extent{End: 1}, LayoutGen: gen})
	if err == nil {
		m.cache.Unpin(g.Handle)
	}
	return err
}

func TestLayoutFenceRecallsAndRefuses(t *testing.T) {
	f := newFaulty(t, ost.Options{HoldTime: time.Hour})
	f.features = wire.FeatureMirror
	holder, waiter := f.mount(3), f.mount(4)
	g, _ := holder.acquire(1, ldlm.PW, extent.EOF)
	holder.keep(1, []byte("dirty"))
	waited := make(chan error)
	go func() { waited <- waiter.lockAs(ldlm.PW, 6) }()
	for f.ost.Locks().Namespace().Stats().Counts.Waited == 0 {
		time.Sleep(time.Millisecond)
	}
	for fence := uint32(0); fence == 0; fence = must(f.mdt().heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STAT})).Fence {
		if f.mdt().tryHold(1, 7) {
			t.Fatal("the fence has passed a client's lock")
		}
	}
	holder.cache.Unpin(g.Handle)
	wantKind(t, <-waited, status.Stale)
	f.mdt().hold(1, 7)
	f.mdt().release(1)
	f.c.wantBytes(1, 0, []byte("dirty"))
	wantKind(t, holder.lockAs(ldlm.PW, 6), status.Stale)
	f.ok(errors.Join(holder.lockAs(ldlm.PR, 6), holder.lockAs(ldlm.PW, 7)))

	must(f.mdt().heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_COMMIT}))
	holder.close()
	waiter.close()
	f.crash()
	f.start()
	c := f.connect(rpc.KindClient, 5)
	wantKind(t, c.writeAs(0, 6), status.Stale)
	wantKind(t, c.truncate(1, 0), status.Stale)
	f.ok(c.writeAs(0, 7))
}

// A client gives up on a slow copy, and its lock goes while its write still runs.
func TestLayoutFenceWaitsForAbandonedWrite(t *testing.T) {
	f := newFaulty(t, ost.Options{HoldTime: time.Hour})
	m := f.mount(3)
	g, remote := m.acquire(1, ldlm.PW, extent.EOF)
	stalled, done := make(chan struct{}), make(chan error)
	f.beforeWrite.Store(new(func() { stalled <- struct{}{}; <-stalled }))
	go func() { done <- m.writeUnder(remote, 1, []byte("late")) }()
	<-stalled
	m.cache.Unpin(g.Handle)
	for range 4 {
		if f.mdt().tryHold(1, 7) {
			t.Error("the fence has passed a write that runs")
		}
	}
	close(stalled)
	f.ok(<-done)
	f.mdt().hold(1, 7)
}

func TestHoldEnds(t *testing.T) {
	for name, c := range map[string]struct {
		time time.Duration
		end  func(mdt *peer)
	}{
		"by RELEASE":          {time.Hour, func(mdt *peer) { mdt.release(1) }},
		"with its connection": {time.Hour, func(mdt *peer) { mdt.i.Reconnect() }},
		"in time":             {time.Second, func(*peer) {}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFaulty(t, ost.Options{HoldTime: c.time})
			f.mdt().hold(1, 0)
			c.end(f.mdt())
			must(f.c.write(1, 0, []byte("client")))
			err := error(status.TimedOut)
			for errors.Is(err, status.TimedOut) { // while it reconnects
				err = f.mdt().writeAs(1, 0)
			}
			wantKind(t, err, status.BadHandle)
			f.c.wantBytes(1, 0, []byte("client"))
		})
	}
}

func TestHealRefuses(t *testing.T) {
	n, mdt, a, _ := replaying(t)
	mdt.hold(1, 0)
	for _, c := range []struct {
		request *wirepb.HealRequest
		want    error
	}{
		{&wirepb.HealRequest{Verb: wirepb.HealRequest_DIGEST, Hold: 2, End: block}, status.BadHandle},
		{&wirepb.HealRequest{Verb: wirepb.HealRequest_DIGEST, Hold: 1, End: 1 << 30}, status.Invalid},
		{&wirepb.HealRequest{Verb: wirepb.HealRequest_MAP, Hold: 1, Start: 1, End: block}, status.Invalid},
		{&wirepb.HealRequest{Verb: wirepb.HealRequest_RESIZE}, status.Invalid},
		{&wirepb.HealRequest{Verb: wirepb.HealRequest_RESIZE, Hold: 1, Start: 1 << 60}, status.FileTooBig},
		{&wirepb.HealRequest{Verb: wirepb.HealRequest_HOLD, Hold: 1, End: 1}, status.Busy},
		{&wirepb.HealRequest{Verb: 99}, status.NotSupport},
	} {
		_, err := mdt.heal(c.request)
		wantKind(t, err, c.want)
	}
	_, err := n.connect(rpc.KindClient, 9).heal(&wirepb.HealRequest{})
	wantKind(t, err, status.Perm)

	n.restart(a)
	mdt = n.connect(rpc.KindMDT, 50)
	for _, verb := range []wirepb.HealRequest_Verb{wirepb.HealRequest_HOLD, wirepb.HealRequest_COMMIT} {
		_, err = mdt.heal(&wirepb.HealRequest{Verb: verb, Hold: 2, End: 1, Fence: 1})
		wantKind(t, err, status.Again)
	}
	wantKind(t, mdt.writeAs(1, 0), status.BadHandle)
}

// What a file has lost must not be copied as a hole.
func TestHealTakesNoLossForAHole(t *testing.T) {
	for name, lose := range map[string]func(store.Object) error{
		"punched": func(h store.Object) error { return h.Fallocate(store.FallocPunchHole|store.FallocKeepSize, 0, 2*block) },
		"cut":     func(h store.Object) error { return h.Truncate(0) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFaulty(t, ost.Options{HoldTime: time.Hour})
			must(f.c.write(1, 0, noise(1, 2*block)))
			f.onFile(1, lose)
			f.mdt().hold(1, 0)
			for verb, want := range map[wirepb.HealRequest_Verb]byte{wirepb.HealRequest_MAP: wire.BlockData, wirepb.HealRequest_DIGEST: wire.BlockDamaged} {
				if got := must(f.mdt().heal(&wirepb.HealRequest{Verb: verb, Hold: 1, End: 1 << 20})).Kinds; !bytes.Equal(got, []byte{want, want}) {
					t.Errorf("%v: kinds %v, want %d twice", verb, got, want)
				}
			}
		})
	}
}
