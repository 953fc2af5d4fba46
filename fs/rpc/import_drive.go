package rpc

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/takeover"
)

const (
	// connectTimeout bounds one try: dial and CONNECT.
	connectTimeout = 10 * time.Second
	// pingInterval is how long a connection may be silent before the import pings.
	pingInterval = 5 * time.Second
	// stuckTimeout is how long one frame may take to pass.
	stuckTimeout = 60 * time.Second
)

// driver is the goroutine that connects an import and keeps it connected. Its decisions are machine's.
type driver struct {
	i       *Import
	m       machine
	started time.Time
	lostAt  time.Time    // when the last connection ended, or started
	ls      *links       // nil while not connected
	first   bool         // not connected yet
	kind    string       // of the last loss, for the log
	after   wire.Transno // last_committed as the connect said
	life    uint64       // of the export, as the last whole connect said
	// patience is how long the address that is tried has to take a connection.
	patience time.Duration
	stage    stage
}

func newDriver(i *Import) *driver {
	d := &driver{i: i, started: time.Now(), lostAt: time.Now(), first: true}
	d.m.replays = i.o.replays()
	d.m.instance = i.instance.Load() // After a Suspend the client still tells a target that was put back what it has seen.
	d.stage.ended = make(chan event, 1)
	i.mu.Lock()
	d.m.setAddresses(len(i.addresses))
	d.m.generation, d.life = i.resumed.Generation, i.resumed.Life
	i.mu.Unlock()
	return d
}

// run drives until ctx ends.
func (d *driver) run(ctx context.Context) {
	in := d.wait(ctx, -1)
	for {
		in.now, in.jitter = time.Since(d.started), rand.Float64()
		out := d.m.step(in)
		d.publish(out.action)
		switch out.action {
		case actDial:
			if d.i.leaves() { // The target would take it for a new client, and wait for that in its next recovery.
				<-ctx.Done()
				in = input{event: evClose}
				continue
			}
			in = d.dial(ctx, &out)
		case actReplay:
			i, v, after := d.i, d.recovery(), d.after
			i.stats.recoveries.Inc()
			i.log.Info("the target was started again, replaying", "after", uint64(after))
			d.begin(evReplayed, func(ctx context.Context) error { return i.replay(ctx, v, after) })
			in = d.wait(ctx, -1)
		case actRestore:
			i, v := d.i, d.recovery()
			d.begin(evRestored, func(ctx context.Context) error { return i.restore(ctx, v) })
			in = d.wait(ctx, -1)
		case actAwait:
			d.begin(evWindowOver, d.recovery().await)
			in = d.wait(ctx, -1)
		case actPass:
			d.begin(evWindowOver, d.recovery().pass)
			in = d.wait(ctx, -1)
		case actResend:
			d.resend()
			in = input{event: evRecovered}
		case actFail:
			d.fail()
			in = input{event: evFlushed}
		case actWait, actRefuse:
			d.cut()
			in = d.wait(ctx, out.delay)
		case actStop:
			d.cut()
			d.i.table.releaseOrphans()
			return
		default: // actFlow, actNothing
			in = d.wait(ctx, -1)
		}
	}
}

func (d *driver) recovery() *Recovery { return &Recovery{i: d.i, ls: d.ls} }

// publish shows the machine's state to the import, and lets requests flow when it says so.
func (d *driver) publish(a action) {
	i := d.i
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.state == StateClosed || i.demand.is(phaseLeaving) {
		return
	}
	d.arrivedLocked(a)
	if a == actFlow {
		i.refusal, i.lastErr = nil, nil
		i.heard.Store(d.ls.control.lastHeard.Load())
		d.ls.flowed.Store(true)
		i.full.Store(d.ls)
		select {
		case <-d.ls.ended: // its reader may have looked before
			i.full.CompareAndSwap(d.ls, nil)
		default:
		}
	}
	i.triedLocked(d.m.state)
	if i.state != d.m.state || a == actRefuse {
		if i.state != d.m.state {
			i.history.add(time.Now(), d.m.state)
		}
		i.state = d.m.state
		i.changedLocked()
	}
}

// wait returns the next event that the machine's state can take; delay below 0 is for ever.
func (d *driver) wait(ctx context.Context, delay time.Duration) input {
	until := time.Now().Add(delay)
	for {
		if ev, ok := d.wanted(); ok {
			return input{event: ev}
		}
		var ended chan struct{}
		next := time.Until(until)
		if d.ls != nil {
			ended = d.ls.ended
			next = d.ping(time.Now())
		}
		var timer *time.Timer
		var fired <-chan time.Time
		if d.ls != nil || delay >= 0 {
			timer = time.NewTimer(max(next, 0))
			fired = timer.C
		}
		select {
		case <-ctx.Done():
			return input{event: evClose}
		case <-ended:
			return input{event: evLost}
		case ev := <-d.stage.ended:
			return input{event: ev}
		case <-d.i.kick:
		case <-fired:
			if d.ls == nil {
				return input{event: evTimer}
			}
		}
		if timer != nil {
			timer.Stop()
		}
	}
}

// wanted takes what others have asked of the driver.
func (d *driver) wanted() (event, bool) {
	i := d.i
	i.mu.Lock()
	w := i.want
	i.want.connect, i.want.evicted, i.want.resend, i.want.addresses = false, false, false, false
	if w.addresses {
		d.m.setAddresses(len(i.addresses))
		d.m.replicated = len(i.replicas) > 0
	}
	i.mu.Unlock()
	switch {
	case d.ls == nil && d.m.state == StateNew:
		return evConnect, w.connect
	case d.ls == nil:
		return evConnect, w.connect || w.addresses
	case w.evicted:
		return evEvicted, true
	case w.resend && d.m.state == StateFull:
		d.resend()
	}
	return 0, false
}

// dial tries one address, which for a replicated target is the leader's.
func (d *driver) dial(ctx context.Context, out *output) input {
	i := d.i
	i.mu.Lock()
	addr := i.addresses[min(out.address, len(i.addresses)-1)]
	i.want.connect, i.want.evicted = false, false
	i.attempts++
	i.mu.Unlock()
	if d.m.replicated {
		var err error
		switch addr, err = d.findLeader(ctx); {
		case ctx.Err() != nil:
			return input{event: evClose}
		case err == errNewAddresses || i.leaves():
			return input{event: evFailed}
		case err != nil:
			return d.dialFailed(addr, err)
		}
	}
	try, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	d.patience = connectTimeout
	if out.patience > 0 {
		d.patience = min(out.patience, connectTimeout)
	}
	ls, reply, err := d.connect(try, addr)
	if ctx.Err() != nil {
		if ls != nil {
			ls.close(errClosed)
		}
		return input{event: evClose}
	}
	if err != nil && i.leaves() {
		return input{event: evFailed}
	}
	if err != nil {
		return d.dialFailed(addr, err)
	}
	return d.connected(ctx, addr, ls, reply)
}

// connected takes new connections into use.
func (d *driver) connected(ctx context.Context, addr string, ls *links, reply *wirepb.ConnectReply) input {
	i := d.i
	awaited := reply.Recovered && reply.Recovering
	if d.life != 0 && reply.Life != 0 && reply.Life != d.life {
		reply.Recovered = false // The target knows this client from a try that was cut short, after it had evicted it.
	}
	d.ls, d.life = ls, reply.Life
	d.after = wire.Transno(reply.LastCommitted)
	if d.m.generation != 0 && d.m.instance != reply.Instance && reply.Recovered && !reply.Recovering {
		i.unreplayed(ctx, d.after)
	}
	if i.instance.Swap(reply.Instance) != reply.Instance {
		i.acknowledged.Store(0)
	}
	i.connects.Add(1)
	i.marksReserve.Store(wire.Features(reply.Features).Has(wire.FeatureReserve))
	i.mu.Lock()
	i.address = addr
	i.export = takeover.Export{Generation: reply.Generation, Instance: reply.Instance, Life: reply.Life}
	i.mu.Unlock()
	ls.inFlight = i.allowedBy(reply)
	i.grantInFlight(ls.inFlight)
	i.lease.agree(reply)
	i.advance(d.after)
	if !d.first {
		i.stats.reconnects.Inc()
	}
	d.first = false
	i.log.Debug("connected", "address", addr, "instance", reply.Instance, "recovered", reply.Recovered)
	if i.o.OnConnect != nil {
		i.o.OnConnect(reply)
	}
	ls.readers.Go(func() { i.read(ls, ls.control) })
	if ls.bulk != ls.control {
		ls.readers.Go(func() { i.read(ls, ls.bulk) })
	}
	return input{
		event: evConnected, generation: reply.Generation, instance: reply.Instance, recovered: reply.Recovered, recovering: reply.Recovering, awaited: awaited,
	}
}

func (d *driver) dialFailed(addr string, err error) input {
	i := d.i
	refused := status.Of(err) == status.Refused
	i.mu.Lock()
	i.lastErr = fmt.Errorf("rpc: %s at %s: %w", i.o.Target, addr, err)
	if refused {
		i.refusal = i.lastErr
	}
	electing := len(i.replicas) > 0 && !refused && time.Since(d.lostAt) < connectTimeout
	i.mu.Unlock()
	if k := err.Error(); k != d.kind && !electing { // the same failure again is no news
		d.kind = k
		i.log.Warn("cannot connect, trying again", "address", addr, "error", err)
	}
	if refused {
		return input{event: evRefused}
	}
	// Nobody listens there, or the server says something: the host is up, and the target is about to be.
	var said *status.Error
	return input{event: evFailed, quick: errors.Is(err, syscall.ECONNREFUSED) || errors.As(err, &said)}
}

// connect opens the connections to a server.
func (d *driver) connect(ctx context.Context, addr string) (*links, *wirepb.ConnectReply, error) {
	control, reply, err := d.open(ctx, addr, nil)
	if err != nil {
		return nil, nil, err
	}
	ls := &links{control: control, bulk: control, generation: reply.Generation, instance: reply.Instance, ended: make(chan struct{})}
	if d.i.o.Bulk {
		bulk, second, err := d.open(ctx, addr, reply)
		if err == nil && second.Generation != reply.Generation {
			bulk.close(errClosed)
			err = status.Errorf(status.Protocol, "rpc: the bulk connection joined export %d instead of %d", second.Generation, reply.Generation)
		}
		if err != nil {
			control.close(errClosed)
			return nil, nil, fmt.Errorf("rpc: bulk connection: %w", err)
		}
		ls.bulk = bulk
		ls.bulks = newBulkConns(d.i, ls, addr)
	}
	return ls, reply, nil
}

// open makes one connection and says CONNECT. joins is the reply on the control connection for the bulk one, and else nil.
func (d *driver) open(ctx context.Context, addr string, joins *wirepb.ConnectReply) (*link, *wirepb.ConnectReply, error) {
	l, err := d.i.dial(ctx, addr, d.patience)
	if err != nil {
		return nil, nil, err
	}
	r := d.i.connectRequest(d.m.generation, d.m.instance)
	if joins != nil {
		r.Bulk, r.Generation, r.Instance = true, joins.Generation, joins.Instance
	} else if r.Instance == d.i.instance.Load() {
		r.LastTransno = d.i.acknowledged.Load()
	}
	if err := d.arriving(); err != nil {
		l.close(err)
		return nil, nil, err
	}
	reply, err := d.i.greet(ctx, l, r)
	if err != nil {
		return nil, nil, err
	}
	return l, reply, nil
}

// cut closes the connections and waits for their readers.
func (d *driver) cut() {
	ls := d.ls
	if ls == nil {
		return
	}
	d.ls, d.lostAt = nil, time.Now()
	d.i.unfill(ls)
	if d.stage.cancel != nil {
		d.stage.cancel()
	}
	lost := ls.control.err(nil)
	if lost == nil {
		lost = ls.bulk.err(nil)
	}
	ls.close(errors.New("rpc: the other connection ended"))
	ls.readers.Wait()
	d.stage.end()
	if lost != nil && d.m.state != StateClosed && !d.i.demand.is(phaseLeaving) {
		d.kind = ""
		d.i.log.Info("connection lost", "error", lost)
		d.i.o.Stats.Note(stats.Event{Kind: stats.EventImport, Trouble: 1, Subject: d.i.o.Target, Title: "lost its connection to " + d.i.o.Peer, Cause: lost.Error()})
	}
}

// fail ends what was in flight when the export went.
func (d *driver) fail() {
	d.i.evictions.Add(1)
	d.i.stats.evictions.Inc()
	if !d.m.connected {
		d.cut()
	}
	d.i.table.releaseOrphans()
	lost := 0
	if d.i.kept != nil && d.i.table.settle(d.i.life) == nil {
		lost = d.i.kept.clear()
		d.i.givenUp.Add(int64(lost))
	}
	d.i.log.Warn("evicted by the target; what was in flight has failed", "given_up", lost)
	d.i.o.Stats.Note(stats.Event{Kind: stats.EventEviction, Trouble: 1, Subject: d.i.o.Peer, Title: "found out that " + d.i.o.Target + " had evicted it",
		Cause: "what it had open or locked there is lost; what was not written yet is too"})
}

// resend sends the orphans that were lost with the last connection.
func (d *driver) resend() {
	for _, f := range d.i.table.lostOrphans() {
		h := wire.Header{Op: f.op}
		if !d.i.transmit(d.i.life, f, d.ls, d.ls.of(f.op), &h, nil) {
			return
		}
	}
}
