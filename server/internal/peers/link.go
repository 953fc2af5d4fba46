package peers

import (
	"bytes"
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

const (
	// lossPatience is how long a request stays after the loss of its connection. An import takes 0 to mean for ever.
	lossPatience = 50 * time.Millisecond
	// startPatience is how long requests wait for the first connection to a start of an MDT, from the time that the start is known.
	startPatience = 2 * time.Second
	// watchPause is the time before a Watcher that has returned is called for the same connection.
	watchPause = 500 * time.Millisecond
	// pieceMax is the most of a message that one frame carries, and messageMax bounds the whole.
	pieceMax   = wire.BodyMax / 2
	messageMax = 256 << 20
)

// link is the connection to another MDT.
type link struct {
	mdt  uint32
	imp  *rpc.Import
	life context.Context
	end  context.CancelFunc

	mu sync.Mutex
	// current lasts until the next connect.
	current context.Context    // guarded by mu
	replace context.CancelFunc // guarded by mu
	// instance is the MDT's newest start. Requests wait for a connection to that start until awaitedUntil.
	instance     uint64    // guarded by mu
	awaitedUntil time.Time // guarded by mu
}

func (s *Set) newLink(t *wirepb.Target) (l *link, err error) {
	l = &link{mdt: t.Index}
	o := rpc.ImportOptions{
		Transport: s.o.Transport, Addresses: s.o.Addresses(t), FSName: s.o.FSName, Target: string(t.Name),
		Peer: s.Name(s.o.Self) + " on " + s.o.Server, Kind: rpc.KindMDT, Log: s.o.Log,
		OnDemand: true, MaxInFlight: rpc.MaxInFlightLimit, RetryLimit: lossPatience, OnConnect: l.connected,
		CheckConnect: func(r *wirepb.ConnectReply) error {
			if !bytes.Equal(r.FsUuid, s.o.FSUUID) {
				return rpc.ErrOtherFileSystem
			}
			return nil
		},
	}
	_, _ = rand.Read(o.UUID[:]) // It never fails.
	if l.imp, err = rpc.NewImport(o); err != nil {
		return nil, err
	}
	l.life, l.end = context.WithCancel(s.life)
	l.current, l.replace = context.WithCancel(l.life)
	return l, nil
}

func (l *link) closeAtEnd() {
	<-l.life.Done()
	_ = l.imp.Close(l.life) // The other MDT keeps nothing that a good-bye would free.
}

func (l *link) connected(*wirepb.ConnectReply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replace()
	l.current, l.replace = context.WithCancel(l.life)
}

// expect takes the instance that the configuration names.
func (l *link) expect(instance uint64) {
	l.mu.Lock()
	if instance != l.instance {
		l.instance = instance
		l.awaitedUntil = time.Now().Add(startPatience)
	}
	l.mu.Unlock()
	l.imp.NewInstance(instance)
}

// awaitStart reports whether the link is connected. It waits only for an MDT whose start has just become known.
func (l *link) awaitStart(ctx context.Context) bool {
	l.mu.Lock()
	until := l.awaitedUntil
	l.mu.Unlock()
	if !time.Now().Before(until) {
		return l.imp.State() == rpc.StateFull
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	return l.imp.Connect(ctx) == nil
}

func (l *link) watch(w Watcher) {
	for l.life.Err() == nil {
		l.mu.Lock()
		ctx := l.current
		l.mu.Unlock()
		// The import calls connected before it lets requests flow. The ping waits for that.
		if l.imp.Do(ctx, &rpc.Request{Op: wire.OpPing}) == nil {
			w(ctx, l.mdt)
		}
		select {
		case <-ctx.Done():
		case <-time.After(watchPause):
		}
	}
}

// exchange sends a request and fetches its reply, both in as many pieces as they need. Its error is that of the connection.
func (l *link) exchange(ctx context.Context, call uint64, verb string, request []byte) (kind status.Kind, reply []byte, err error) {
	for continues := false; ; continues = true {
		size := min(len(request), pieceMax)
		q := &wirepb.PeerRequest{Call: call, Verb: []byte(verb), Piece: request[:size], More: size < len(request), Continues: continues}
		request = request[size:]
		var r wirepb.PeerReply
		if err := l.imp.Do(ctx, &rpc.Request{Op: wire.OpPeer, Body: q, Reply: &r}); err != nil {
			return 0, nil, err
		}
		reply = append(reply, r.Piece...)
		if len(reply) > messageMax {
			return 0, nil, status.TooBig
		}
		if !q.More && !r.More {
			return status.Kind(r.Status), reply, nil
		}
	}
}
