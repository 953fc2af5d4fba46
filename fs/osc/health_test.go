package osc

import (
	"testing"
	"time"
)

func TestProbeCountsBlockedCallsOnlyAtAHangingDisk(t *testing.T) {
	var p probe
	for range time.Minute / probeEvery {
		p.step(signs{connected: true, diskBusy: true, diskDone: true, blocked: true})
	}
	if p.blocked != 0 {
		t.Errorf("blocked for %v at a disk that serves", p.blocked)
	}
	for range (downAfterStall + cutAfterBlocked) / probeEvery {
		p.step(signs{connected: true, diskBusy: true, blocked: true})
	}
	if p.blocked < cutAfterBlocked {
		t.Errorf("blocked for %v at a disk that hangs", p.blocked)
	}
}

func TestProbe(t *testing.T) {
	type phase struct {
		signs signs
		lasts time.Duration
		want  Health
	}
	idle, silent, busy := signs{connected: true}, signs{connected: true, pinging: true}, signs{connected: true, diskBusy: true}
	working := signs{connected: true, diskBusy: true, diskDone: true}
	for name, phases := range map[string][]phase{
		"restart":      {{signs{}, probeEvery, Away}, {signs{}, 2 * time.Second, Down}, {idle, probeEvery, Healthy}},
		"silence":      {{silent, time.Second, Slow}, {silent, 3 * time.Second, Away}, {silent, time.Second, Down}, {idle, probeEvery, Healthy}},
		"heavy load":   {{working, time.Minute, Healthy}},
		"hanging disk": {{busy, 7 * time.Second, Healthy}, {busy, time.Second, Down}, {idle, 5 * time.Second, Down}, {working, probeEvery, Healthy}},
		"slow read":    {{signs{connected: true, longestRead: time.Second}, probeEvery, Slow}, {idle, 9 * time.Second, Slow}, {idle, time.Second, Healthy}},
	} {
		var p probe
		for i, ph := range phases {
			var got Health
			for range ph.lasts / probeEvery {
				got = p.step(ph.signs)
			}
			if got != ph.want {
				t.Errorf("%s, phase %d: health %d, want %d", name, i, got, ph.want)
			}
		}
	}
}
