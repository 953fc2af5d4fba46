package snapshots

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParseSchedule(t *testing.T) {
	for text, want := range map[string]string{
		"": "off", " off ": "off", "weekly:4, hourly:24,daily:7": "hourly:24,daily:7,weekly:4", "monthly:253": "monthly:253",
		"hourly": "not CLASS:COUNT", "hourly:0": "not CLASS:COUNT", "yearly:1": "not CLASS:COUNT", "hourly:1,": "not CLASS:COUNT",
		"daily:1,daily:2": "twice", "hourly:200,daily:54": "at most 253",
	} {
		s, err := ParseSchedule(text)
		if err == nil && s.String() != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, %v; want %q", text, s, err, want)
		}
	}
}

func FuzzParseSchedule(f *testing.F) {
	f.Add("hourly:24,daily:7,weekly:4")
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := ParseSchedule(text); err == nil {
			if again, err := ParseSchedule(s.String()); err != nil || !slices.Equal(s, again) {
				t.Errorf("%v reads back as %v: %v", s, again, err)
			}
		}
	})
}

func TestNamesOfPeriods(t *testing.T) {
	at := time.Date(2026, 12, 30, 0, 17, 5, 0, time.FixedZone("east", 3600))
	want := []string{"minutely-2026-12-29-2317", "hourly-2026-12-29-2300", "daily-2026-12-29", "weekly-2026-12-28", "monthly-2026-12-01"}
	for i, name := range classNames() {
		if got := (Class{Name: name}).NameAt(at); got != want[i] || CheckName(got) != nil {
			t.Errorf("%s: %q, want %q", name, got, want[i])
		}
	}
}

// TestScheduleWithAWrongClock follows hourly:3 for ten hours of steady time, a minute at a step.
func TestScheduleWithAWrongClock(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 10, 0, 0, time.UTC)
	after := func(at, by time.Duration) func(time.Duration) time.Duration {
		return func(steady time.Duration) time.Duration { return by * min(steady/at, 1) }
	}
	for _, c := range []struct {
		name        string
		offset      func(steady time.Duration) time.Duration
		least, most int
	}{
		{"right", after(time.Hour, 0), 11, 11},
		{"ten years ahead", after(2*time.Hour, 87600*time.Hour), 11, 12},
		{"ten years back", after(2*time.Hour, -87600*time.Hour), 11, 12},
		{"a day further each minute", func(steady time.Duration) time.Duration { return steady * 1440 }, 20, 21},
	} {
		class := Class{Name: "hourly", Keep: 3}
		existing := []Info{{Name: "by-hand"}}
		var last *Moment
		made := 0
		for steady := time.Duration(0); steady < 10*time.Hour; steady += time.Minute {
			now := Moment{Wall: start.Add(steady + c.offset(steady)), Steady: steady}
			if class.IsDue(now, existing, last) {
				existing, last = append(existing, Info{Name: class.NameAt(now.Wall), Class: class.Name}), &now
				made++
			}
			expired := class.Expired(existing)
			existing = slices.DeleteFunc(existing, func(s Info) bool { return slices.Contains(expired, s.Name) })
			if len(existing) != 1+min(made, class.Keep) || existing[len(existing)-1].Name != class.NameAt(last.Wall) {
				t.Fatalf("%s: after %v there are %v", c.name, steady, existing)
			}
		}
		if made < c.least || made > c.most {
			t.Errorf("%s: %d snapshots, want %d to %d", c.name, made, c.least, c.most)
		}
	}
}
