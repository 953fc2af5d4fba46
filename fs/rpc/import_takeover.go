package rpc

import (
	"github.com/strakefs/strake/internal/takeover"
)

// Detach is Close without a DISCONNECT: the target keeps the export, for the process that gives the result to Resume.
// Precondition: no modifying request is in flight or uncommitted.
func (i *Import) Detach() takeover.Export {
	i.leaving.Store(true)
	i.shutDown()
	i.mu.Lock()
	export := i.export
	i.mu.Unlock()
	export.LastCommitted = i.committed.Load()
	export.Acknowledged = i.acknowledged.Load()
	i.table.mu.Lock()
	defer i.table.mu.Unlock()
	export.Sequence = i.table.seq
	return export
}

// Resume makes the first connect a reconnect of an import that was detached. It comes before Connect, and the UUID must be the same.
func (i *Import) Resume(export takeover.Export) {
	i.mu.Lock()
	i.resumed = export
	i.mu.Unlock()
	i.instance.Store(export.Instance)
	i.committed.Store(export.LastCommitted)
	i.acknowledged.Store(export.Acknowledged)
	i.table.mu.Lock()
	defer i.table.mu.Unlock()
	i.table.seq = max(i.table.seq, export.Sequence) // The target refuses an xid below the last one of its slot.
}
