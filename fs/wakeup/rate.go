package wakeup

import "time"

const (
	// tick is the time between two looks at the count. Twice that, at most, a burst goes without.
	tick = 250 * time.Millisecond
	// holdRate is the rate, in requests a second, from which the latency is held. With fewer a machine sleeps most of the time, and
	// the power is worth more than a few milliseconds in a second.
	holdRate = 1000
	// keepRate is the rate under which it is let go, lower so that a rate near the first does not switch all the time.
	keepRate = holdRate / 2
	// quietTicks is how many ticks in a row must be under keepRate.
	quietTicks = 3
)

// rate decides from a growing count of requests whether to hold.
type rate struct {
	count int64
	at    time.Time
	quiet int
	hold  bool
}

// begin forgets what was before.
func (r *rate) begin(now time.Time, count int64) { *r = rate{count: count, at: now} }

// step takes the count of a moment and returns whether to hold from then on. A count that fell (its statistics were cleared) is
// a new beginning and no sign of quiet.
func (r *rate) step(now time.Time, count int64) bool {
	passed, came := now.Sub(r.at), count-r.count
	r.at, r.count = now, count
	if passed <= 0 || came < 0 {
		return r.hold
	}
	switch perSecond := float64(came) / passed.Seconds(); {
	case perSecond >= holdRate:
		r.hold, r.quiet = true, 0
	case perSecond >= keepRate:
		r.quiet = 0
	default:
		if r.quiet++; r.quiet >= quietTicks {
			r.hold = false
		}
	}
	return r.hold
}
