package rpc_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// fullWritesFit is how many writes of the largest size a target may have of 32 MiB.
const fullWritesFit = 3

// smallServer has 32 MiB for reads and writes, which serve gets.
type smallServer struct {
	*cluster
	data    [][]byte
	writers sync.WaitGroup
}

func newSmallServer(t *testing.T, serve func(*env.Env, *rpc.Call)) *smallServer {
	s := &smallServer{cluster: newCluster(t, "pipe"), data: [][]byte{make([]byte, wire.BulkMax)}}
	s.options.Stats = stats.NewRegistry()
	s.target.serve = func(e *env.Env, call *rpc.Call) error {
		if !call.Header.Op.Bulk() {
			return serveEcho(e, call)
		}
		serve(e, call)
		return nil
	}
	s.start()
	if err := s.options.Stats.Walk("rpc.server.max_memory_mb", func(e stats.Entry) error { return e.Set("32") }); err != nil {
		t.Fatal(err)
	}
	return s
}

// write has a new client begin a write for a user, and returns when that goes no further.
func (s *smallServer) write(client int, user uint32) *rpc.Import {
	i := s.connect(func(o *rpc.ImportOptions) { o.Bulk, o.UUID[1] = true, byte(client) })
	s.writers.Go(func() {
		r := &rpc.Request{Op: wire.OpWrite, Body: &wirepb.WriteRequest{Object: &wirepb.Object{User: user}}, Bulk: s.data}
		if err := i.Do(s.t.Context(), r); err != nil {
			s.t.Error(err)
		}
	})
	synctest.Wait()
	return i
}

// A wait for the server's memory may last longer than every timeout of a connection.
func TestWaitForServerMemoryIsNoFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := make(chan struct{})
		var admitted atomic.Int64
		s := newSmallServer(t, func(_ *env.Env, call *rpc.Call) {
			admitted.Add(1)
			call.ReachDisk()
			<-disk
		})
		var last *rpc.Import
		for client := range 6 {
			last = s.write(client, 1)
		}
		time.Sleep(3 * time.Minute) // fake time
		if n := admitted.Load(); n != fullWritesFit {
			t.Errorf("%d writes are admitted, want %d", n, fullWritesFit)
		}
		if err := echo(t.Context(), last, "passes"); err != nil {
			t.Error(err)
		}
		if n := last.QueueProgress(); n != 0 {
			t.Errorf("a stalled disk has served %d", n)
		}
		disk <- struct{}{}
		time.Sleep(2 * time.Second)
		if n := last.QueueProgress(); n != 1 {
			t.Errorf("a waiting client hears of %d served requests, want 1", n)
		}
		close(disk)
		s.writers.Wait()
		if n := s.target.gone.Load(); n != 0 {
			t.Errorf("%d connections have ended", n)
		}
	})
}

// Writes that wait for a lock must not keep out the one that gives it back.
func TestPausedRequestsLetAnotherPastServerMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waiting = fullWritesFit + 2
		lock, disk := make(chan struct{}), make(chan struct{})
		var admitted atomic.Int64
		s := newSmallServer(t, func(e *env.Env, call *rpc.Call) {
			if admitted.Add(1) <= waiting {
				e.WillWait()
				<-lock
			}
			call.ReachDisk()
			<-disk
		})
		for client := range waiting + 2 {
			s.write(client, 1)
		}
		if n := admitted.Load(); n != waiting+1 {
			t.Errorf("%d writes are admitted, want %d", n, waiting+1)
		}
		close(lock)
		close(disk)
		s.writers.Wait()
	})
}

func TestUsersTakeTurnsForServerMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := make(chan struct{})
		var second atomic.Bool
		s := newSmallServer(t, func(_ *env.Env, call *rpc.Call) {
			var m wirepb.WriteRequest
			if call.Decode(&m) == nil && m.Object.User == 2 {
				second.Store(true)
			}
			<-disk
		})
		for client := range fullWritesFit + 4 {
			s.write(client, 1)
		}
		s.write(100, 2)
		disk <- struct{}{}
		disk <- struct{}{}
		synctest.Wait()
		if !second.Load() {
			t.Error("the second user waits behind several writes of the first")
		}
		close(disk)
		s.writers.Wait()
	})
}
