package fusefs

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"runtime/debug"
	"slices"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// This file serves the requests that every file causes in place. go-fuse's protocol server, which serves all others, allocates a kilobyte for each:
// with the collector's part that was a tenth of a small file's time.

// frequentOpcodes has a bit for each of them.
const frequentOpcodes uint64 = 1<<kernelLookup | 1<<kernelGetattr | 1<<kernelUnlink | 1<<kernelCreate | 1<<kernelOpen | 1<<kernelRead | 1<<kernelWrite |
	1<<kernelFlush | 1<<kernelRelease | 1<<kernelMknod | 1<<kernelMkdir | 1<<kernelRmdir | 1<<kernelGetxattr |
	1<<kernelSyncfs // Rare, but go-fuse has no handler for it.

func isFrequent(h *fuse.InHeader) bool { return frequentOpcodes>>h.Opcode&1 != 0 }

// isForget reports whether the kernel tells that it has dropped nodes.
func isForget(h *fuse.InHeader) bool {
	return h.Opcode == kernelForget || h.Opcode == kernelBatchForget
}

// forEachForgotten calls forget for each node of such a request. A batch has count(4) 0(4), then node(8) lookups(8) for each.
func forEachForgotten(request []byte, forget func(node, lookups uint64)) {
	if in := (*fuse.ForgetIn)(unsafe.Pointer(&request[0])); in.Opcode == kernelForget {
		forget(in.NodeId, in.Nlookup)
		return
	}
	for one := range slices.Chunk(request[unsafe.Sizeof(fuse.InHeader{})+8:], 16) {
		forget(binary.NativeEndian.Uint64(one), binary.NativeEndian.Uint64(one[8:]))
	}
}

// frequent serves the request in b, which is one of these, and tells how long the answer is behind its header.
func (s *server) frequent(b *buffers) (size uintptr, code fuse.Status) {
	h, cancel := b.header(), b.cancel
	defer func() {
		if why := recover(); why != nil { // One request fails, as with go-fuse, and what other files have gathered is still written.
			size, code = 0, logPanic(s.log, why)
		}
	}()
	switch h.Opcode {
	case kernelLookup:
		out, n := answerOf[fuse.EntryOut](b)
		return n, s.fs.Lookup(cancel, h, nameBehind[fuse.InHeader](b), out)
	case kernelGetattr:
		out, n := answerOf[fuse.AttrOut](b)
		return n, s.fs.GetAttr(cancel, requestOf[fuse.GetAttrIn](b), out)
	case kernelUnlink:
		return 0, s.fs.Unlink(cancel, h, nameBehind[fuse.InHeader](b))
	case kernelRmdir:
		return 0, s.fs.Rmdir(cancel, h, nameBehind[fuse.InHeader](b))
	case kernelMkdir:
		out, n := answerOf[fuse.EntryOut](b)
		return n, s.fs.Mkdir(cancel, requestOf[fuse.MkdirIn](b), nameBehind[fuse.MkdirIn](b), out)
	case kernelMknod:
		out, n := answerOf[fuse.EntryOut](b)
		return n, s.fs.Mknod(cancel, requestOf[fuse.MknodIn](b), nameBehind[fuse.MknodIn](b), out)
	case kernelGetxattr:
		return s.getxattr(b)
	case kernelCreate:
		out, n := answerOf[fuse.CreateOut](b)
		return n, s.fs.Create(cancel, requestOf[fuse.CreateIn](b), nameBehind[fuse.CreateIn](b), out)
	case kernelOpen:
		out, n := answerOf[fuse.OpenOut](b)
		return n, s.fs.Open(cancel, requestOf[fuse.OpenIn](b), out)
	case kernelRead:
		r, code := s.fs.Read(cancel, requestOf[fuse.ReadIn](b), b.out[0][outHeaderSize:]) // FS reads into the buffer that it is given.
		if code.Ok() {
			size = uintptr(r.Size())
			r.Done()
		}
		return size, code
	case kernelWrite:
		out, n := answerOf[fuse.WriteOut](b)
		out.Size, code = s.fs.Write(cancel, requestOf[fuse.WriteIn](b), b.in[0][unsafe.Sizeof(fuse.WriteIn{}):])
		return n, code
	case kernelFlush:
		return 0, s.fs.Flush(cancel, requestOf[fuse.FlushIn](b))
	case kernelSyncfs:
		return 0, s.syncfs(b)
	case kernelRelease:
		s.fs.Release(cancel, requestOf[fuse.ReleaseIn](b))
		return 0, fuse.OK
	}
	return 0, fuse.ENOSYS
}

// logPanic logs the panic of a handler, in the deferred call that has recovered from it, and returns the request's error.
func logPanic(log *slog.Logger, why any) fuse.Status {
	log.Error("request failed", "panic", why, "stack", string(debug.Stack()))
	return fuse.EIO
}

// getxattr answers with a value, or with its length where the request has no room.
func (s *server) getxattr(b *buffers) (uintptr, fuse.Status) {
	room := min(requestOf[fuse.GetXAttrIn](b).Size, maxWrite)
	n, code := s.fs.GetXAttr(b.cancel, b.header(), nameBehind[fuse.GetXAttrIn](b), b.out[0][outHeaderSize:][:room])
	if room > 0 || !code.Ok() && code != fuse.ERANGE {
		return uintptr(n), code
	}
	out, size := answerOf[fuse.GetXAttrOut](b)
	out.Size = n
	return size, fuse.OK
}

// requestOf is the request in b, header included.
func requestOf[T any](b *buffers) *T { return (*T)(unsafe.Pointer(&b.in[0][0])) }

// nameBehind is the name that follows a request of type T.
func nameBehind[T any](b *buffers) string {
	name, _, _ := bytes.Cut(b.in[0][unsafe.Sizeof(*requestOf[T](b)):], []byte{0})
	return string(name)
}

// answerOf is the place of the answer in b, cleared, and its size.
func answerOf[T any](b *buffers) (*T, uintptr) {
	var zero T
	out := (*T)(unsafe.Pointer(&b.out[0][outHeaderSize]))
	*out = zero
	return out, unsafe.Sizeof(zero)
}

// interrupt closes the channel of a request that is being served, and reports whether that is one of the frequent ones.
func (s *server) interrupt(unique uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.serving[unique]
	if b != nil && !b.interrupted {
		b.interrupted = true
		close(b.cancel)
	}
	return b != nil
}
