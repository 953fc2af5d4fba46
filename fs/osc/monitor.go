package osc

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/rpc"
)

// This file watches the OST while something waits for it that could do without it: see Wait.

// connection is what the monitor wants of an import besides requests; *rpc.Import is one.
type connection interface {
	State() rpc.State
	Active() bool
	Reconnect()
	QueueProgress() uint64
}

// monitor runs the probe, and ends Waits. Its goroutine runs from the first Wait, or a neighbour's warning, until the OST is
// healthy and has nothing left to do.
type monitor struct {
	conn    connection // nil: always connected
	demand  onDemand   // nil: never untried
	health  atomic.Uint32
	pinging atomic.Bool
	away    atomic.Bool // see SetAway
	noShare atomic.Bool // see signs
	// suspected asks for a ping although nothing waits, and noShareNearby is a neighbour's noShare: see warnNeighbours.
	suspected, noShareNearby atomic.Bool

	mu              sync.Mutex
	waits, free     []*Wait // guarded by mu
	diskDone        bool    // guarded by mu
	progress        uint64  // the last QueueProgress; guarded by mu
	running, closed bool    // guarded by mu
}

// connected is also true for an untried OST. If its connect hangs, the probe's ping shows that as it does a silent connection.
func (m *monitor) connected() bool {
	if m.conn == nil {
		return true
	}
	// Untried comes first, because it ends only when the state is FULL or tells of a failure.
	return (m.untried() || m.conn.State() == rpc.StateFull) && m.conn.Active()
}

// Health tells how well the OST serves. It does not wait.
func (c *OSC) Health() Health {
	if c.monitor.away.Load() {
		return Down
	}
	h := Health(c.monitor.health.Load())
	if h < Away && !c.monitor.connected() {
		return Away
	}
	return h
}

// SetAway passes on the MGS's report that the OST's disk is sick. The OST is Down meanwhile, and still gets the requests that need it.
func (c *OSC) SetAway(away bool) { c.monitor.away.Store(away) }

// noteNoShare follows each refusal of a change that has been waiting for quota since a time.
func (m *monitor) noteNoShare(since time.Time) {
	if time.Since(since) >= downAfterNoShare {
		m.noShare.Store(true)
	}
}

// watch is the monitor's goroutine.
func (c *OSC) watch() {
	m, tick := &c.monitor, time.NewTicker(probeEvery)
	defer tick.Stop()
	var p probe
	for sincePing := pingEvery; ; sincePing += probeEvery {
		select {
		case <-tick.C:
		case <-c.life.done:
			return
		}
		s, waiting := m.observe()
		h := p.step(s)
		m.health.Store(uint32(h))
		if s.noShare || p.silent == slowAfter || p.disconnected == slowAfter {
			c.warnNeighbours(s.noShare)
		}
		if (p.silent == downAfterSilence || p.blocked == cutAfterBlocked) && s.connected && m.conn != nil {
			m.conn.Reconnect() // Nothing else frees the calls that are blocked in a write to the socket.
		}
		if waiting && sincePing >= pingEvery && s.connected && !m.pinging.Swap(true) {
			sincePing = 0
			c.wg.Go(func() {
				_ = c.Ping(&c.life) // After an error the import's state tells.
				m.pinging.Store(false)
			})
		}
		absent := !s.connected || s.away || p.silent >= slowAfter
		if !c.review(h, (h == Down && c.reportUnreachable()) || (absent && c.idle())) {
			return
		}
	}
}

// warnNeighbours has the server's other OSTs examined now. A call that needs several of them would otherwise wait for each result in turn.
func (c *OSC) warnNeighbours(noShare bool) {
	if c.o.Neighbours == nil {
		return
	}
	for _, other := range c.o.Neighbours() {
		m := &other.monitor
		m.mu.Lock()
		m.suspected.Store(true)
		if noShare { // No ping shows that, and all OSTs of a server reach the quota master in the same way.
			m.noShareNearby.Store(true)
		}
		other.startMonitorLocked()
		m.mu.Unlock()
	}
}

// startMonitorLocked starts the monitor's goroutine, unless it runs or the OSC is closed.
func (c *OSC) startMonitorLocked() {
	if m := &c.monitor; !m.running && !m.closed {
		m.running = true
		c.wg.Go(c.watch)
	}
}

// observe ages the Waits by one step, and returns the signs and whether anything waits.
func (m *monitor) observe() (s signs, waiting bool) {
	s.connected = m.connected()
	s.pinging = m.pinging.Load()
	s.away = m.away.Load()
	s.noShare = m.noShare.Swap(false)
	s.noShareNearby = m.noShareNearby.Swap(false)
	suspected := m.suspected.Swap(false)
	m.mu.Lock()
	defer m.mu.Unlock()
	s.diskDone = m.diskDone
	m.diskDone = false
	if m.conn != nil {
		progress := m.conn.QueueProgress()
		s.diskDone = s.diskDone || progress != m.progress
		m.progress = progress
	}
	for _, w := range m.waits {
		s.blocked = s.blocked || w.err == errNotNeeded
		w.age += probeEvery
		s.diskBusy = s.diskBusy || w.purpose&OnDisk != 0
		if w.purpose == ToRead|OnDisk {
			s.longestRead = max(s.longestRead, w.age)
		}
	}
	return s, len(m.waits) > 0 || suspected
}

// reportUnreachable tells the copies whose writes need the OST that it is down. It reports whether a sync of all can do without the OST.
func (c *OSC) reportUnreachable() (dispensable bool) {
	list, syncs := c.live.all(nil), false
	c.monitor.mu.Lock()
	for _, w := range c.monitor.waits {
		syncs = syncs || w.purpose == toSyncAll
		if w.purpose&ToWrite != 0 {
			list = append(list, w.obj)
		}
	}
	c.monitor.mu.Unlock()
	c.mu.Lock()
	for k := c.kept.oldest; syncs && k != nil; k = k.next {
		list = append(list, k.obj)
	}
	c.mu.Unlock()
	dispensable = syncs
	for _, o := range slices.Compact(list) {
		dispensable = dispensable && o.Excused()
		o.unreachable()
	}
	return dispensable
}

// idle reports whether all that this client has changed on the OST is durable.
func (c *OSC) idle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.live.n.Load() == 0 && c.dirty+c.pending == 0 && c.oldest == nil && c.kept.durable()
}

// review ends the Waits that are due, and reports whether the monitor has to go on.
func (c *OSC) review(h Health, dispensable bool) bool {
	m := &c.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, w := range m.waits {
		w.reviewLocked(h)
		if dispensable && w.purpose == toSyncAll && w.age > 0 {
			w.cancelLocked(errNotNeeded)
		}
	}
	m.running = len(m.waits) > 0 || h != Healthy || m.pinging.Load() || m.suspected.Load() || c.live.n.Load() > 0
	return m.running
}

// close ends all Waits, later ones too.
func (m *monitor) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	for _, w := range m.waits {
		w.cancelLocked(errClosed)
	}
}
