package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// Processes tells to which processes the threads belong that a Kernel names as callers.
type Processes interface {
	// ProcessOf finds the process of a thread.
	ProcessOf(thread uint32) (process uint32, known bool)
	// HasThread reports whether a thread belongs to a process.
	HasThread(process, thread uint32) bool
	// ThreadExists reports whether a thread of any process has this id.
	ThreadExists(thread uint32) bool
}

// ProcessViewer is a Kernel that knows the processes of its callers. With any other Kernel, every close waits for the
// write-back, and only a close by the opening thread takes its error for good.
type ProcessViewer interface {
	Processes() Processes
}

// processesOf returns nil if there is no kernel, or it is no ProcessViewer.
func processesOf(k *kernelRef) Processes {
	if k == nil {
		return nil
	}
	if viewer, ok := k.Kernel.(ProcessViewer); ok {
		return viewer.Processes()
	}
	return nil
}

// FlushFor serves one close(2) by a thread, 0 if the kernel cannot name it. It returns nil when the servers have
// acknowledged all that was written to the file on this mount, and otherwise the error of the write-back. It waits for
// servers that are away until ctx ends.
//
// A process that has only inherited the descriptor neither waits nor takes the error. Every forked child closes what it
// inherits, and it may be the command that brings the server back. The process that wrote the bytes has its own close
// still to come. A close by any process but the opener's leaves the error to be reported again, because a child that
// exits ignores it. Nobody knows who has stored into a mapping, so every process waits for such bytes.
// Precondition: the caller is the goroutine that serves ctx.
func (h *Handle) FlushFor(ctx context.Context, thread uint32) error {
	h.cached.flushed.Store(true)
	h.teachHabit()
	h.noteCachedReads()
	if err := h.standing(); err != nil || !h.write {
		return h.Flush()
	}
	file := h.in.file
	writes := h.writers.count()
	mapped := h.in.mappedWrites.Load()
	unwritten := file.Unwritten()
	if !unwritten && file.LastFailure().Number == h.told.Load() {
		return h.flushed(ctx, writes, mapped)
	}
	if mapped == h.in.mappedFlushed.Load() && h.Inherited(thread) {
		return nil
	}
	if unwritten {
		if err := h.c.deferrer().Flush(ctx); err != nil { // These bytes may tell of files that were made before.
			return err
		}
		if err := h.in.handOver(ctx); err != nil {
			return err
		}
		if err := file.WriteBack(ctx); err != nil {
			return h.in.ioError(err)
		}
	}
	if err := h.flushed(ctx, writes, mapped); err != nil {
		return err
	}
	if file.LastFailure().Number == h.told.Load() || sameProcess(processesOf(h.c.kernel.Load()), thread, h.thread) {
		return h.Flush()
	}
	var reported atomic.Uint64
	reported.Store(h.told.Load())
	return h.in.ioError(h.flush(&reported))
}

// Inherited reports whether a thread that closes the handle belongs to a process that has neither opened nor written it.
func (h *Handle) Inherited(thread uint32) bool {
	return !h.writers.includes(processesOf(h.c.kernel.Load()), thread, h.thread)
}

// flushed notes that so many writes through the handle, and so many mapped writes to its file, have been written back.
func (h *Handle) flushed(ctx context.Context, writes, mapped uint64) error {
	h.writers.flushed(writes)
	stored := h.in.mappedFlushed.Swap(mapped) != mapped
	return h.in.noteClose(ctx, stored)
}

// UnlockInBackground releases an owner's fcntl locks for a close whose caller was killed during the write-back. The
// request must still be sent, and nobody is left to wait for it.
func (h *Handle) UnlockInBackground(owner uint64) {
	h.c.retire.aside(func() {
		if err := h.Unlock(h.c.ctx, owner, false); err != nil && h.c.ctx.Err() == nil {
			h.c.log.Warn("locks of a killed process are not released", "fid", h.in.fid, "err", err)
		}
	})
}

// writerThreadsMax bounds the threads that a handle remembers. With more, every process that closes the handle waits.
const writerThreadsMax = 256

// writerThreads is the threads that have written through a handle since its data was last flushed. The zero value is
// empty.
type writerThreads struct {
	mu sync.Mutex
	// ids has each thread once; 0 stands for threads that are not known. It begins in first, which saves most handles
	// an allocation. guarded by mu
	ids   []uint32
	first [2]uint32
	// writes counts the calls of add. guarded by mu
	writes uint64
}

// add records a write whose bytes are in the cache.
func (w *writerThreads) add(thread uint32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writes++
	if w.ids == nil {
		w.ids = w.first[:0]
	}
	switch {
	case slices.Contains(w.ids, thread):
	case len(w.ids) < writerThreadsMax:
		w.ids = append(w.ids, thread)
	default:
		w.ids[0] = 0
	}
}

// count is the number of writes so far, for flushed.
func (w *writerThreads) count() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writes
}

// flushed forgets the threads, unless there has been a write since count returned writes.
func (w *writerThreads) flushed(writes uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writes == writes {
		w.ids = w.ids[:0]
	}
}

// includes reports whether the thread closer may belong to a process that has written, or to that of the thread opener.
// In doubt it says yes.
func (w *writerThreads) includes(processes Processes, closer, opener uint32) bool {
	if closer == opener {
		return true
	}
	w.mu.Lock()
	ids := slices.Clone(w.ids)
	w.mu.Unlock()
	if slices.Contains(ids, closer) {
		return true
	}
	if processes == nil {
		return true
	}
	p, known := processes.ProcessOf(closer)
	if !known || processes.HasThread(p, opener) {
		return true
	}
	if len(ids) == 0 { // The bytes are those of another handle.
		return !processes.ThreadExists(opener)
	}
	return slices.ContainsFunc(ids, func(id uint32) bool { return processes.HasThread(p, id) || !processes.ThreadExists(id) })
}

// sameProcess reports whether two threads are known to be of one process.
func sameProcess(processes Processes, a, b uint32) bool {
	if a == b {
		return a != 0
	}
	if processes == nil {
		return false
	}
	p, known := processes.ProcessOf(a)
	return known && processes.HasThread(p, b)
}
