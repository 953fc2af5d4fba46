package rpc

import (
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// ping asks for a sign of life on silent connections, closes dead and idle ones, and returns when to look again.
func (d *driver) ping(now time.Time) time.Duration {
	interval, patience := pingInterval, d.i.silence(now)
	if d.m.replicated { // One slow reply, as during an election, must not lengthen the next failover.
		interval = replicaPingInterval
		patience = time.Duration(d.i.times.min.Load())
	}
	next, dead := interval, interval+patience
	if d.ls.bulks != nil {
		d.ls.bulks.closeIdle(now)
	}
	for _, l := range d.ls.all() {
		silent := now.Sub(time.Unix(0, l.lastHeard.Load()))
		if err := l.stuck(now, time.Time{}, stuckTimeout); err != nil {
			l.close(err)
		}
		switch {
		case silent >= dead:
			d.i.stats.timeouts.Inc()
			l.close(status.Errorf(status.TimedOut, "rpc: no sign of life for %v", silent.Round(time.Second)))
		case silent >= interval:
			d.sendPing(l)
			next = min(next, max(dead-silent, time.Second))
		default:
			next = min(next, interval-silent)
		}
	}
	return max(next, time.Millisecond)
}

// sendPing sends a ping whose reply the reader drops; one per connection is on its way at most.
func (d *driver) sendPing(l *link) {
	i := d.i
	if l.pinging.Swap(true) {
		return
	}
	index, ok := i.pings.try()
	if !ok {
		return
	}
	f := i.prepare(index, wire.OpPing, i.pings)
	if err := encodeBody(&f.buf, nil); err != nil {
		panic(err) // an empty body
	}
	f.sentAt = time.Now().UnixNano()
	l.pinged.Store(f.sentAt)
	if !i.table.beginOrphan(f, l) {
		i.table.free(f)
		return
	}
	h := wire.Header{Op: wire.OpPing, XID: f.xid, Generation: d.ls.generation, LastCommitted: f.idle}
	h.Put(f.buf, f.buf[wire.HeaderSize:])
	if sent, _ := l.trySend(f.buf, d.i.silence(time.Now())); !sent { // an error closes the link, and its reader drops the ping
		i.table.undo(f, l)
		l.pinging.Store(false)
	}
}
