package target

import (
	"errors"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/pause"
	"github.com/strakefs/strake/store"
)

// maxExports bounds the table of exports; past it a flood of connects would fill the target's memory.
const maxExports = 1 << 16

// admitLocked makes the export of a new client, or refuses it.
// Precondition: t.mu is held and no export has r's uuid.
func (t *Target) admitLocked(conn *rpc.Conn, r *wirepb.ConnectRequest) (*Export, error) {
	if r.Kind < rpc.KindClient || r.Kind > rpc.KindTool {
		return nil, status.Errorf(status.Protocol, "%s: a peer of kind %d", t.o.Name, r.Kind)
	}
	if groupOf(r) >= fid.MaxMDTs {
		return nil, status.Errorf(status.Protocol, "%s: an MDT of group %d", t.o.Name, r.Group)
	}
	if t.exports.n >= maxExports {
		return nil, status.Errorf(status.Refused, "%s has %d clients and takes no more", t.o.Name, t.exports.n)
	}
	x := &Export{
		UUID: [16]byte(r.Uuid), Kind: r.Kind, Peer: string(trim(r.Peer)), ReadOnly: r.ReadOnly, Node: conn.Identity().ID,
		Group: groupOf(r), Index: t.nextIdx, Since: time.Now(), t: t, alone: time.Now(),
	}
	if conn != nil {
		x.Peer = string(trim([]byte(conn.Peer()))) // The peer's own words, and its address.
	}
	x.account = conn.Account()
	if err := t.nodes.checkLocked(x); err != nil {
		return nil, err
	}
	if t.o.Admit != nil {
		if err := t.o.Admit(x, r); err != nil {
			return nil, err
		}
	}
	t.adopt(x)
	t.nodes.addLocked(x, 1)
	t.o.Log.Info("client connected", "target", t.o.Name, "peer", x.Peer, "kind", kindName(x.Kind), "readonly", x.ReadOnly)
	return x, nil
}

// groupOf is Export.Group of a peer.
func groupOf(r *wirepb.ConnectRequest) uint32 {
	if r.Kind != rpc.KindMDT {
		return 0
	}
	return r.Group
}

// ownedBy reports whether a peer is of the export's node. A replica's process reaches a target by pipe while it runs the target itself, and with
// the home certificate otherwise.
func (x *Export) ownedBy(id rpc.Identity) bool {
	return x.Node == id.ID || x.Node == 0 && id.ID == auth.HomeID || x.Node == auth.HomeID && id.Proof == rpc.InProcess
}

// Evict ends an export against its client's will: its connections are cut, what runs of it is waited for, and the handler
// is told (ExportGone). The client finds out when it connects again: it gets a new export. why is for the log. It may
// wait for requests that run, which learn by their context; it must not be called from one of this export's. On a target
// that is stopping it does nothing: the client finds its export at the next start. With Options.Successor, a client that has not reconnected is
// evicted only when it does or its lease has run out; Evict does not wait for that.
func (t *Target) Evict(x *Export, why string) {
	if t.serving() != nil || t.deferEviction(x, why) {
		return
	}
	x.cut()
	if t.end(x, true, "evicted: "+why) {
		t.stats.evicted.Inc()
		t.o.Stats.Note(stats.Event{Kind: stats.EventEviction, Trouble: 1, Subject: x.Peer, Title: "was evicted by " + t.o.Name, Cause: why})
	}
	x.cut() // One that came in between.
}

// Retire ends the export of a peer that has been replaced and holds no locks. When it returns, no request of the export runs or will run.
// Unlike Evict it waits for no commit and reports no trouble. Precondition: the caller keeps the peer from connecting.
func (t *Target) Retire(x *Export, why string) {
	x.retired.Store(true)
	x.cut()
	t.end(x, false, why)
}

// end ends an export: what runs is waited for, its records go, the handler is told. Only the first call does it.
func (t *Target) end(x *Export, evicted bool, why string) bool {
	if !x.finish() {
		return false
	}
	n, err := t.dropExport(x)
	if err == nil && evicted {
		// Before its locks go to others: after a crash it would hand them back, and what it had under them.
		err = t.o.Device.WaitCommitted(t.life, n)
	}
	if err != nil && !errors.Is(err, store.ErrStopped) && t.life.Err() == nil {
		t.o.Log.Error("removing an export's records", "target", t.o.Name, "peer", x.Peer, "err", err)
	}
	t.mu.Lock()
	t.exports.remove(x)
	close(x.removed)
	t.nodes.addLocked(x, -1)
	t.mu.Unlock()
	if err != nil && evicted && t.serving() != nil {
		return false // The next start may know the client still, so nobody else gets its locks.
	}
	x.evicted.Store(evicted)
	t.o.Handler.ExportGone(x)
	t.o.Log.Info("export ended", "target", t.o.Name, "peer", x.Peer, "why", why)
	t.recovery.gone(x)
	return true
}

// evictLoop ends the exports whose clients stay away, or are silent.
func (t *Target) evictLoop() {
	if !t.awaitAdmitted() {
		return
	}
	admitted := time.Now()
	period := max(t.o.EvictAfter/8, time.Millisecond)
	pauses := pause.NewDetector(admitted, period)
	tick := time.NewTicker(period)
	defer tick.Stop()
	for left := t.leaseLeft(); ; {
		var leaseOver <-chan time.Time
		if left > 0 {
			leaseOver = time.After(t.leaseLeft())
		}
		select {
		case <-t.stop:
			return
		case <-leaseOver:
		case <-tick.C:
		}
		left = t.leaseLeft()
		pauses.Excused(time.Now(), t.o.EvictAfter) // The detector needs its call in a period without exports too.
		for _, x := range t.Exports() {
			t.evictDeferred(x)
			if pauses.Excused(time.Now(), t.o.EvictAfter) {
				continue
			}
			if min(x.aloneFor(), time.Since(admitted)) >= t.o.EvictAfter {
				t.Evict(x, "no connection for "+t.o.EvictAfter.String())
			} else if x.silentFor(time.Now()) >= t.o.EvictAfter {
				t.Evict(x, "nothing heard of it for "+t.o.EvictAfter.String())
			}
		}
	}
}

// MDTInFlight is how many requests an MDT may have in flight. Most of them are its mover's.
const MDTInFlight = 64

func (t *Target) inFlightOf(x *Export) uint32 {
	if x.Kind == rpc.KindMDT {
		return max(t.o.MaxInFlight, MDTInFlight)
	}
	return t.o.MaxInFlight
}
