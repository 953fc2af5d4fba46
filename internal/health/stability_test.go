package health

import (
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

func TestFlappingAndCrashes(t *testing.T) {
	var flaps Flaps
	now := time.Now()
	down := Summarize(withOST(StateUnreachable, Copies{}, now)).Findings
	fail := func(times int, every time.Duration) []admin.Finding {
		for range times {
			flaps.Note(down, now)
			flaps.Note(down, now)
			now = now.Add(every)
			flaps.Note(nil, now)
		}
		return flaps.Findings(now)
	}
	if found := fail(9, 10*time.Minute); len(found) != 0 {
		t.Errorf("rare failures: %+v", found)
	}
	flapping := fail(flapsMax, time.Minute)
	if len(flapping) != 1 {
		t.Fatalf("frequent failures: %+v", flapping)
	}
	if found := fail(1, time.Hour); len(found) != 0 {
		t.Errorf("an hour later: %+v", found)
	}

	c := withOST(StateActive, Copies{}, now)
	ms := now.UnixMilli()
	c.Processes = []Process{{Server: "oss1", Targets: []string{"OST0"}, CrashesMs: []int64{1, ms, ms}}}
	if found := c.checkStability(flapping); len(found) != 2 || found[0].Severity != admin.Hint {
		t.Errorf("two recent crashes: %+v", found)
	}
	c.Processes[0].CrashesMs[0] = ms
	found := c.checkStability(flapping)
	if len(found) != 1 || found[0].Severity != admin.Warning || found[0].Kind != admin.KindCrashes || len(found[0].Effects) != 1 {
		t.Errorf("three recent crashes: %+v", found)
	}
}

func TestFlappingIsUnknownToANewLeader(t *testing.T) {
	var flaps Flaps
	for watched := time.Duration(0); watched < 2*flapMemory; watched += time.Minute {
		flaps.Note(nil, time.Unix(1e9, 0).Add(watched))
		if unknown := len(flaps.Unknown()) > 0; unknown != (watched < flapMemory) {
			t.Errorf("after %v it is unknown: %v", watched, unknown)
		}
	}
}
