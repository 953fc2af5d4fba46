package coherence

import (
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// This file recognises the truncate that the kernel sends by itself after an O_DIRECT write beyond its size has failed. It asks for the size that the
// kernel had before, and so would cut off all that other clients have written behind that. The request looks like one of ftruncate(2).

// rollbackTime is how long after a failed WRITE its thread's truncate is taken for that one, where the thread's system call cannot be seen.
const rollbackTime = time.Second

// failedWrites has the time of the last O_DIRECT WRITE that failed, by handle.
type failedWrites struct{ byHandle sync.Map }

func (t *failedWrites) note(fh uint64) { t.byHandle.Store(fh, time.Now()) }

// take reports whether a WRITE through the handle has failed a moment ago, and forgets it.
func (t *failedWrites) take(fh uint64) bool {
	at, ok := t.byHandle.LoadAndDelete(fh)
	return ok && time.Since(at.(time.Time)) < rollbackTime
}

// rollsBack reports whether a SETATTR is such a truncate of a file whose size is shared.
func (p *Pages) rollsBack(request Request, in *fuse.SetAttrIn) bool {
	fh, byHandle := in.GetFh()
	if !byHandle || in.Valid&fuse.FATTR_SIZE == 0 {
		return false
	}
	failed := p.failedWrites.take(fh)
	if shared, _ := p.client.SharedSize(p.FID(in.NodeId)); !shared {
		return false
	}
	if call, _ := p.proc.CallOf(in.Pid); call.Number >= 0 && !call.Compat {
		return call.Writes() // Also after EFAULT, for which no WRITE is sent.
	}
	if !failed {
		return false
	}
	request.YieldReader()
	have, err := p.sizes.kernelSize(in.NodeId)
	return err != nil || have >= in.Size
}
