package ofd

import (
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/huge"
)

// scratch is where a worker handles checksums. It lives in the worker's Env, so that reads and writes allocate nothing.
type scratch struct {
	segment segment
	reading reading
	block   [BlockBytes]byte
	entries []entry
	sums    []uint32
	lookups *env.Env
}

func scratchOf(e *env.Env) *scratch {
	s, _ := e.State(env.LayerOFD).(*scratch)
	if s == nil {
		s = &scratch{}
		e.SetState(env.LayerOFD, s)
	}
	return s
}

// lookupEnv returns an empty Env for one lookup of checksums, so that an operation with many does not pile them up.
func lookupEnv(e *env.Env) *env.Env {
	s := scratchOf(e)
	if s.lookups == nil {
		s.lookups = env.New()
	}
	s.lookups.Reset()
	return s.lookups
}

// segmentBuffers are spare buffers for the bytes of one segment, aligned for O_DIRECT.
type segmentBuffers struct{ pool sync.Pool }

func (b *segmentBuffers) get() *[segmentBytes]byte {
	if buf, ok := b.pool.Get().(*[segmentBytes]byte); ok {
		return buf
	}
	return (*[segmentBytes]byte)(new(huge.Source).Make(segmentBytes))
}

func (b *segmentBuffers) put(buf *[segmentBytes]byte) { b.pool.Put(buf) }
