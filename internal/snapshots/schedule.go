package snapshots

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ScheduleParam is the parameter that has the schedule.
const ScheduleParam = "mgs.snapshot_schedule"

// Class is one line of a schedule: how often a snapshot is made, and how many are kept.
type Class struct {
	Name string
	Keep int
}

// Schedule is the classes, from the most frequent one on.
type Schedule []Class

func classNames() []string { return []string{"minutely", "hourly", "daily", "weekly", "monthly"} }

// ParseSchedule reads a schedule such as "hourly:24,daily:7,weekly:4". An empty text, or "off", is no schedule.
func ParseSchedule(text string) (Schedule, error) {
	text = strings.TrimSpace(text)
	if text == "" || text == "off" {
		return nil, nil
	}
	var s Schedule
	total := 0
	for part := range strings.SplitSeq(text, ",") {
		name, count, _ := strings.Cut(strings.TrimSpace(part), ":")
		keep, err := strconv.ParseUint(count, 10, 16)
		switch {
		case !slices.Contains(classNames(), name) || err != nil || keep == 0:
			return nil, fmt.Errorf("%.40q in the schedule of snapshots is not CLASS:COUNT, with a count from 1 to %d and one of the classes %s: "+
				"write for example hourly:24,daily:7,weekly:4, or off", part, Max-1, strings.Join(classNames(), ", "))
		case slices.ContainsFunc(s, func(c Class) bool { return c.Name == name }):
			return nil, fmt.Errorf("the schedule of snapshots has %s twice", name)
		}
		s = append(s, Class{Name: name, Keep: int(keep)})
		total += int(keep)
	}
	if total >= Max { // A new snapshot is made before the oldest goes.
		return nil, fmt.Errorf("the schedule keeps %d snapshots, and at most %d are possible", total, Max-1)
	}
	slices.SortFunc(s, func(a, b Class) int { return slices.Index(classNames(), a.Name) - slices.Index(classNames(), b.Name) })
	return s, nil
}

// String is the schedule as ParseSchedule reads it.
func (s Schedule) String() string {
	if len(s) == 0 {
		return "off"
	}
	parts := make([]string, len(s))
	for i, c := range s {
		parts[i] = c.Name + ":" + strconv.Itoa(c.Keep)
	}
	return strings.Join(parts, ",")
}

// period returns the start and the end of the class's period that has t. Periods follow UTC, and weeks begin on Monday.
func (c Class) period(t time.Time) (start, end time.Time) {
	t = t.UTC()
	length := map[string]time.Duration{"minutely": time.Minute, "hourly": time.Hour, "daily": 24 * time.Hour, "weekly": 7 * 24 * time.Hour}[c.Name]
	if length == 0 {
		start = time.Date(t.Year(), t.Month(), 1, 0, 0, 0, 0, time.UTC)
		return start, start.AddDate(0, 1, 0)
	}
	start = t.Truncate(length) // The zero time is a Monday.
	return start, start.Add(length)
}

// NameAt is the name of the class's snapshot for the period that has t.
func (c Class) NameAt(t time.Time) string {
	start, _ := c.period(t)
	if c.Name == "minutely" || c.Name == "hourly" {
		return c.Name + start.Format("-2006-01-02-1504")
	}
	return c.Name + start.Format("-2006-01-02")
}

// Moment is a reading of the two clocks that a schedule uses.
type Moment struct {
	// Wall may be wrong, and may jump. Steady is the time since the MDS has started.
	Wall   time.Time
	Steady time.Duration
}

// clockSlack is how far the two clocks may drift apart before Wall counts as having jumped.
const clockSlack = 30 * time.Second

// IsDue reports whether the class needs a snapshot now. existing are all snapshots. last is when this MDS has made the class's
// last one, or nil.
//
// Each period gets one snapshot, whichever way the clock has moved. After a jump the next one waits for half a period of
// steady time, so that a clock which keeps jumping cannot push the older snapshots out.
func (c Class) IsDue(now Moment, existing []Info, last *Moment) bool {
	name := c.NameAt(now.Wall)
	wasMade := last != nil && c.NameAt(last.Wall) == name
	if slices.ContainsFunc(existing, func(s Info) bool { return s.Name == name }) || wasMade {
		return false
	}
	if last == nil {
		return true
	}
	start, end := c.period(now.Wall)
	elapsed := now.Steady - last.Steady
	jumped := (now.Wall.Round(0).Sub(last.Wall) - elapsed).Abs() > clockSlack
	return !jumped || elapsed >= end.Sub(start)/2
}

// Expired returns the names of the class's snapshots beyond its count. They are the first that were made, whatever their
// times say.
func (c Class) Expired(existing []Info) (names []string) {
	for _, s := range existing {
		if s.Class == c.Name {
			names = append(names, s.Name)
		}
	}
	return names[:max(0, len(names)-c.Keep)]
}
