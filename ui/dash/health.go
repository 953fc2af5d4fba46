package dash

import (
	"fmt"
	"slices"
	"time"
)

// Shares of a target's space in use from which it is a finding.
const (
	warnUsedPercent = 85
	badUsedPercent  = 95
)

// health is the answer on top of the page.
type health struct {
	Tone     string    `json:"tone"`  // ok, busy, warn, bad or idle (nothing to judge)
	Title    string    `json:"title"` // one sentence
	Findings []finding `json:"findings"`
}

// finding is one thing that is wrong, why, and what to do.
type finding struct {
	Tone    string `json:"tone"`
	Subject string `json:"subject"` // target or host
	Title   string `json:"title"`
	Remedy  string `json:"remedy"`
	// Targets are those that this one cause affects.
	Targets []affected `json:"targets,omitempty"`
	// Effects are what follows from it for the files.
	Effects []finding `json:"effects,omitempty"`
}

// affected is a target under a finding. Name and Title make a sentence.
type affected struct {
	Name  string `json:"name"`
	Title string `json:"title"`
}

func newFinding(tone, subject, title, remedy string) finding {
	return finding{Tone: tone, Subject: subject, Title: title, Remedy: remedy}
}

func (f finding) same(g finding) bool { return f.Subject == g.Subject && f.Title == g.Title }

// remedy says what to do about a state.
func remedy(state string) string {
	switch state {
	case StateStarting:
		return "It opens its data folder. Nothing to do unless this lasts more than a minute; then read the log of its process."
	case StateRecovering:
		return "It takes back what clients had not seen committed. New work on it waits; the window ends by itself."
	case StateReadOnly:
		return "It serves reads only. Look for the first error of its disk in the log of its process."
	case StateFull:
		return "New files avoid it; writes to files on it fail. " + deleteFiles + " or add a target."
	case StateStalled:
		return "Its disk has no room for the next commit. Remove something else from that disk, or enlarge it. Nothing is lost, and it goes on by itself."
	case StateUnreachable:
		return "Check that its process runs and that its address can be reached. Calls that need it wait and go on by themselves."
	case stateUnconfirmed:
		return unconfirmedRemedy
	case stateOutdated:
		return outdatedRemedy
	case StateStopped:
		return "Start it again with lctl target_start DIR on its host; on a new disk add --replace."
	case StateSlow, StateHung:
		return "Check the disk and the kernel's log on its host. It serves again by itself when the disk does. To swap the disk, begin with lctl target_stop."
	case StateFailed:
		return "Run lctl target_stop for it, repair or mount its disk, and run lctl target_start DIR on its host; on a new disk add --replace."
	}
	return "Read the log of its process."
}

// judge makes the answer from the targets and nodes of an overview.
func judge(o *overview) health {
	h := health{Tone: toneOK, Findings: []finding{}}
	idle := 0
	for i := range o.Targets {
		if o.Targets[i].Tone == toneIdle {
			idle++
		}
		h.Findings = append(h.Findings, judgeTarget(&o.Targets[i])...)
	}
	h.Findings = slices.Concat(o.outages(), h.Findings, o.damage())
	if h.Findings == nil {
		h.Findings = []finding{}
	}
	bad, trouble := countTones(h.Findings)
	hints := 0
	for _, f := range h.Findings {
		if f.Tone == toneIdle {
			hints++
		}
	}
	slices.SortStableFunc(h.Findings, func(a, b finding) int { return severity(b.Tone) - severity(a.Tone) })
	switch {
	case len(o.Targets) == 0:
		h.Tone, h.Title = toneIdle, "No target has registered yet."
	case len(h.Findings)-hints == 1:
		h.Tone, h.Title = h.Findings[0].Tone, h.Findings[0].Subject+" "+h.Findings[0].Title+"."
	case bad > 0:
		h.Tone, h.Title = toneBad, count(bad+trouble, "thing needs", "things need")+" attention."
	case trouble > 0:
		h.Tone, h.Title = toneWarn, count(trouble, "thing needs", "things need")+" attention."
	case len(h.Findings) > hints:
		h.Tone, h.Title = toneBusy, "Working, with "+count(len(h.Findings)-hints, "target", "targets")+" not ready yet."
	case idle > 0:
		h.Title = fmt.Sprintf("%d of %s active, the others are taken out.", len(o.Targets)-idle, count(len(o.Targets), "target is", "targets are"))
	case len(o.Targets) == 1:
		h.Title = "The only target is active."
	default:
		h.Title = fmt.Sprintf("All %d targets are active.", len(o.Targets))
	}
	return h
}

// severity orders findings.
func severity(tone string) int {
	return slices.Index([]string{toneOK, toneIdle, toneBusy, toneWarn, toneBad}, tone)
}

func judgeTarget(t *targetView) []finding {
	var found []finding
	switch {
	case t.inOutage():
		return nil
	case t.Tone != toneOK && t.Tone != toneIdle:
		title := "is " + t.State
		if t.Reason != "" {
			title += ": " + t.Reason
		}
		found = append(found, newFinding(t.Tone, t.Name, title, t.remedy(t.State)))
	}
	if t.Space != nil && t.State != StateFull {
		used := t.Space.usedPercent()
		if tone := fullTone(used); tone != toneOK {
			found = append(found, newFinding(tone, t.Name, fmt.Sprintf("is %.0f %% full", used), t.remedy(StateFull)))
		}
	}
	found = append(found, judgeIntegrity(t)...)
	found = append(found, judgeDirectory(t)...)
	if t.Inodes != nil && (t.Kind != "MDT" || t.State != StateFull) { // A full MDT has no inodes left either.
		used := 100 - float64(t.Inodes.Free)/float64(t.Inodes.Total)*100
		if tone := fullTone(used); tone != toneOK {
			found = append(found, newFinding(tone, t.Name, fmt.Sprintf("has used %.0f %% of its inodes", used),
				"When they are gone no file can be created on it, whatever space is left. "+deleteFiles+" or add a target."))
		}
	}
	return found
}

// remedy is the general one but for a full MDT, which no new file can avoid.
func (t *targetView) remedy(state string) string {
	if state == StateFull && t.Kind == "MDT" {
		return "Without room on the MDT no file can be created. " + deleteFiles + ", remove other data from its disk, or enlarge that disk; more OSTs do not help."
	}
	return remedy(state)
}

func fullTone(usedPercent float64) string {
	switch {
	case usedPercent >= badUsedPercent:
		return toneBad
	case usedPercent >= warnUsedPercent:
		return toneWarn
	}
	return toneOK
}

// count puts a number before the fitting word.
func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// words says an age for reading: "34 s", "12 min", "3 h", "5 days".
func words(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

// countTones returns how many findings are critical and how many are warnings.
func countTones(findings []finding) (bad, warn int) {
	for _, f := range findings {
		switch f.Tone {
		case toneBad:
			bad++
		case toneWarn:
			warn++
		}
	}
	return bad, warn
}
