package osc

import "time"

// Health is how well an OST serves this client. It decides which copy of a mirrored stripe is read, and when one is given up.
type Health uint32

// The levels of Health, from best to worst.
const (
	Healthy Health = iota
	// Slow: a settled file is read from another copy.
	Slow
	// Away: any file is read from another copy.
	Away
	// Down: writers ask the MDT to go on without this OST's copies.
	Down
)

const (
	// probeEvery is the step of the probe. Time is counted in steps, so a client that was suspended does not blame its OSTs.
	probeEvery = 50 * time.Millisecond
	// pingEvery is how often the OST is pinged while something waits for it.
	pingEvery = 200 * time.Millisecond

	slowAfter = 500 * time.Millisecond
	awayAfter = 2 * time.Second
	// These two are half of the client's lease, so that a copy is given up before its OST can pass the client's locks to a reader.
	downAfterDisconnect = 2 * time.Second
	downAfterSilence    = 5 * time.Second
	// downAfterStall is for an OST that replies to pings while its disk hangs.
	downAfterStall = 8 * time.Second
	// downAfterNoShare is for an OST that keeps asking for a write again, because it does not reach the quota master. It is longer than most
	// failovers of the MDT, during which no OST gets quota. A pause of 15 s has room for a failover and this time after it.
	downAfterNoShare = 6 * time.Second
	// cutAfterBlocked is how long a call may take to give up a hanging disk. After that it is blocked in a write that the server leaves unread.
	cutAfterBlocked = time.Second
	// avoidTime is how long such an OST, or a slow or hanging disk, is avoided, since only another request can tell whether that has ended.
	avoidTime = 10 * time.Second
)

// signs is what one step of the probe has seen.
type signs struct {
	connected bool
	// away is the MGS's report that the disk is sick.
	away bool
	// pinging says that a ping is unanswered.
	pinging bool
	// diskBusy says that a request for the OST's disk is unanswered, diskDone that one has ended since the last step, or that the disk
	// has served other clients while requests of this one were queued.
	diskBusy, diskDone bool
	// blocked says that a call which can do without the OST has not returned.
	blocked bool
	// noShare says that the OST has refused a change once more that has waited for quota for downAfterNoShare.
	// noShareNearby says that of another OST of the same server.
	noShare, noShareNearby bool
	// longestRead is the age of the oldest unanswered read.
	longestRead time.Duration
}

// probe turns signs into Health. It is a step function.
type probe struct {
	disconnected, silent, stalled   time.Duration // for how long
	blocked                         time.Duration // for how long, while the disk hangs
	slowLeft, hungLeft, noShareLeft time.Duration // of avoidTime
}

func (p *probe) step(s signs) Health {
	count := func(d time.Duration, goesOn bool) time.Duration {
		if goesOn {
			return d + probeEvery
		}
		return 0
	}
	p.disconnected = count(p.disconnected, !s.connected)
	p.silent = count(p.silent, s.pinging)
	p.stalled = count(p.stalled, s.diskBusy && !s.diskDone && s.connected && p.silent < awayAfter)
	p.slowLeft = max(p.slowLeft-probeEvery, 0)
	p.hungLeft = max(p.hungLeft-probeEvery, 0)
	if s.longestRead >= slowAfter {
		p.slowLeft = avoidTime
	}
	if p.stalled >= downAfterStall {
		p.hungLeft = avoidTime
	} else if s.diskDone {
		p.hungLeft = 0
	}
	p.blocked = count(p.blocked, s.blocked && s.connected && p.hungLeft > 0)
	p.noShareLeft = max(p.noShareLeft-probeEvery, 0)
	if s.noShare || s.noShareNearby {
		p.noShareLeft = avoidTime
	}
	switch {
	case s.away, p.disconnected >= downAfterDisconnect, p.silent >= downAfterSilence, p.hungLeft > 0, p.noShareLeft > 0:
		return Down
	case !s.connected, p.silent >= awayAfter:
		return Away
	case p.silent >= slowAfter, p.slowLeft > 0:
		return Slow
	}
	return Healthy
}
