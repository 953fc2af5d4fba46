package replica

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// network connects Groups in memory. A direction that is cut holds its bytes back, as TCP does.
type network struct {
	ctx  context.Context
	wait sync.WaitGroup

	mu        sync.Mutex
	random    *rand.Rand
	listeners map[string]*Group
	cuts      map[[2]string]bool
	ends      map[net.Conn][2]string // open connections: whose end, and to whom
	// Of each 100 messages, faults are lost, as many are doubled, and as many are late by up to delay.
	faults int
	delay  time.Duration
	// beforeSlice, if set, runs before a request for a slice arrives.
	beforeSlice func()
}

func (w *network) with(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

func (w *network) cut(from, to string) { w.with(func() { w.cuts[[2]string{from, to}] = true }) }

func (w *network) heal() { w.with(func() { clear(w.cuts) }) }

func (w *network) isCut(from, to string) (cut bool) {
	w.with(func() { cut = w.cuts[[2]string{from, to}] })
	return cut
}

// reset makes the peers of a host see their connections to it close, whatever is cut.
func (w *network) reset(name string) {
	w.with(func() {
		for c, between := range w.ends {
			if between[1] == name {
				c.Close()
			}
		}
	})
}

func (w *network) dial(from, to string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := w.listeners[to]
	if g == nil || w.cuts[[2]string{from, to}] || w.cuts[[2]string{to, from}] {
		return nil, errors.New("unreachable")
	}
	client, a := net.Pipe()
	server, b := net.Pipe()
	w.ends[a], w.ends[b] = [2]string{from, to}, [2]string{to, from}
	w.wait.Go(func() { w.relay(a, b, from, to) })
	w.wait.Go(func() { w.relay(b, a, to, from) })
	w.wait.Go(func() { g.Serve(w.ctx, server) })
	return client, nil
}

func (w *network) relay(in, out net.Conn, from, to string) {
	defer w.with(func() { delete(w.ends, out) })
	defer out.Close()
	for b := make([]byte, 8<<10); ; {
		n, err := in.Read(b)
		for w.isCut(from, to) && sleep(w.ctx, 3*defaultTick) {
		}
		var hook func()
		if w.with(func() { hook = w.beforeSlice }); hook != nil && bytes.Contains(b[:n], []byte(`"verb":"slice"`)) {
			hook()
		}
		if err == nil {
			_, err = out.Write(b[:n])
		}
		if err != nil {
			return
		}
	}
}

func (w *network) deliver(m *pb.Message, receive func(*pb.Message)) {
	w.mu.Lock()
	draw, faults, delay := w.random.IntN(100), w.faults, time.Duration(w.random.Int64N(int64(w.delay)+1))
	w.mu.Unlock()
	if draw >= faults && draw < 3*faults {
		late := proto.CloneOf(m)
		w.wait.Go(func() {
			if sleep(w.ctx, delay) {
				receive(late)
			}
		})
	}
	if draw >= 2*faults {
		receive(m)
	}
}
