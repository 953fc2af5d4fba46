package replica

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Times, in ticks of 100 ms.
const (
	defaultTick = 100 * time.Millisecond
	// A leader asks for its lease every renewTicks, which sends heartbeats too.
	renewTicks     = 2
	heartbeatTicks = 5
	leaseTicks     = 10
	// waitOutTicks is longer than the lease, for clocks that run at different rates.
	waitOutTicks = 12
	// A member campaigns after one to two times electionTicks without a leader's message.
	electionTicks = 15
	// A connection that has carried nothing for silentTicks is made anew.
	silentTicks = 30
)

// bootTime is a reading of a clock that nobody sets, and that goes on while the host is suspended.
type bootTime = time.Duration

func bootClock() bootTime {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic(err) // Every kernel that Go runs on has this clock.
	}
	return bootTime(t.Nano())
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// leadership is one raft term in which this member leads.
type leadership struct {
	o       *Options
	term    uint64
	elected bootTime
	ctx     context.Context // ends with the leadership
	end     context.CancelFunc
	until   atomic.Int64 // the lease, a bootTime

	changing uint64   // the index of the last change of members that was proposed; guarded by node.mu
	awaited  bootTime // the lease that ServingTerm.Confirm waits for; guarded by node.mu
	serving  bool     // guarded by node.mu
}

// request is the context of a ReadIndex: the term, and when the lease would end.
func (l *leadership) request() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, l.term), uint64(l.o.Uptime()+leaseTicks*l.o.tick))
}

// renew takes a request that a majority has confirmed, and reports whether anybody may wait for it. A follower's ReadIndex succeeds too, so one
// of another term counts for nothing. A nil leadership does nothing.
func (l *leadership) renew(request []byte) bool {
	if l == nil || len(request) != 16 || binary.BigEndian.Uint64(request) != l.term {
		return false
	}
	old := l.until.Load()
	l.until.Store(max(old, int64(binary.BigEndian.Uint64(request[8:]))))
	return l.o.Uptime() >= bootTime(old) || l.awaited > bootTime(old)
}

func (l *leadership) leased() bool { return l.o.Uptime() < bootTime(l.until.Load()) }
