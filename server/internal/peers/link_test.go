package peers

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

const verbEcho Verb[string, string] = "echo"

// pair is MDT 0, and the network on which it looks for MDT 1.
type pair struct {
	t     *testing.T
	pipe  *rpc.Pipe
	first *Set
}

func newPair(t *testing.T) *pair {
	p := &pair{t: t, pipe: rpc.NewPipe()}
	p.first = p.newSet(0)
	return p
}

func (p *pair) newSet(mdt uint32) *Set {
	s := New(Options{
		FSName: "strake", FSUUID: []byte("uuid"), Self: mdt, Transport: p.pipe, Log: slog.New(slog.DiscardHandler),
		Addresses: func(*wirepb.Target) []string { return []string{"second"} },
	})
	p.t.Cleanup(s.Close)
	return s
}

// announce tells MDT 0 of a start of MDT 1, as the MGS does.
func (p *pair) announce(instance uint64) {
	second := &wirepb.Target{Kind: mgc.KindMDT, Index: 1, Name: []byte("strake-MDT0001"), Instance: instance}
	p.first.Follow(&wirepb.Config{FsUuid: []byte("uuid"), Targets: []*wirepb.Target{second}})
}

// serve starts MDT 1.
func (p *pair) serve(instance uint64) (stop func()) {
	second := p.newSet(1)
	second.SetInstance(instance)
	verbEcho.Handle(second, func(_ context.Context, text string) (string, error) { return text, nil })
	listener, err := p.pipe.Listen("second")
	if err != nil {
		p.t.Fatal(err)
	}
	server := rpc.NewServer(rpc.ServerOptions{Find: func(string) (rpc.Target, error) { return second, nil }})
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) })
	return func() {
		_ = server.Close(context.Background())
		serving.Wait()
	}
}

// wantAbsentAfter checks that a request to MDT 1 fails, and how long it has waited.
func (p *pair) wantAbsentAfter(want time.Duration) {
	p.t.Helper()
	began := time.Now()
	_, err := verbEcho.Call(p.t.Context(), p.first, 1, "text")
	if waited := time.Since(began); !errors.Is(err, ErrAbsent) || waited != want {
		p.t.Errorf("the error is %v after %v, want ErrAbsent after %v", err, waited, want)
	}
}

func TestRequestReachesAnMDTThatHasJustStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		for instance := uint64(1); instance <= 3; instance++ {
			stop := p.serve(instance)
			p.announce(instance)
			if reply, err := verbEcho.Call(t.Context(), p.first, 1, "text"); reply != "text" || err != nil {
				t.Errorf("start %d: the reply is %q, %v", instance, reply, err)
			}
			stop()
			time.Sleep(startPatience)
			p.wantAbsentAfter(0)
		}
	})
}

func TestRequestsWaitOnlyOnceForAnMDTThatDoesNotServe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		p.announce(1)
		p.wantAbsentAfter(startPatience)
		p.announce(1) // Any change of the configuration repeats the instance.
		p.wantAbsentAfter(0)
	})
}
