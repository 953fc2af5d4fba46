package wakeup

import "time"

// paceMost bounds the time between two looks of a Pace.
const paceMost = 8 * time.Millisecond

// Pace is the period of a timer that looks whether a busy goroutine has stalled. Each look wakes a thread: three such timers of a millisecond or less cost
// one task a tenth of its creates. So the period grows while events come every millisecond, by an eighth of the time that this has lasted. The zero value
// is ready.
type Pace struct{ period time.Duration }

// Next is the time until the next look, least at least, after so many events since the last one.
func (p *Pace) Next(least time.Duration, events uint64) time.Duration {
	if events <= uint64(p.period/time.Millisecond) {
		p.period = 0
	}
	p.period = max(least, min(p.period+p.period/8, paceMost))
	return p.period
}

// Limit takes the period back to most, if it has grown beyond.
func (p *Pace) Limit(most time.Duration) { p.period = min(p.period, most) }
