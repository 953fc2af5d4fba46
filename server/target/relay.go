package target

import (
	"github.com/strakefs/strake/fs/rpc"
)

// Relay names a peer's export in a request that has come over its connection to another target of the server.
type Relay struct {
	UUID                 [16]byte
	Identity             rpc.Identity
	Instance, Generation uint64
}

// ServeRelayed runs serve as a request of the export, so that the export's end and a reconnect wait for it. It does nothing unless a request
// on the export's own connection would be served at once.
func (t *Target) ServeRelayed(r Relay, serve func(*Export)) {
	if r.Instance != t.instance || t.recovery.open.Load() {
		return
	}
	t.mu.Lock()
	x := t.exports.get(r.UUID)
	t.mu.Unlock()
	if x == nil || !x.ownedBy(r.Identity) || !x.gate.TryRLock() {
		return
	}
	defer x.gate.RUnlock()
	if t.serving() == nil && !x.gone && x.Generation() == r.Generation && x.Connected() {
		serve(x)
	}
}
