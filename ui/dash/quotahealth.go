package dash

import (
	"fmt"
	"strings"
	"time"
)

// quotaFindings is how many ids get a finding of their own; the table has all.
const quotaFindings = 8

var kindWords = map[string]string{"usr": "User", "grp": "Group", "prj": "Project"}

// judgeQuota answers: who is at a limit, who will be soon, and is all known.
func judgeQuota(v *quotaView, master bool, now time.Time) health {
	h := health{Tone: toneOK, Findings: []finding{}}
	at, near, missing := 0, 0, false
	for i := range v.IDs {
		q := &v.IDs[i]
		missing = missing || q.Missing
		if !q.Near {
			continue
		}
		if q.Tone == toneBad {
			at++
		} else {
			near++
		}
		if len(h.Findings) < quotaFindings {
			h.Findings = append(h.Findings, judgeQuotaID(q, now))
		}
	}
	if at+near > quotaFindings {
		h.Findings = append(h.Findings, newFinding(toneWarn, count(at+near-quotaFindings, "more", "more"), "near a limit", "The table has all of them."))
	}
	if missing {
		h.Findings = append(h.Findings, newFinding(toneWarn, "Usage", "may be more than is shown: a target did not answer", remedy(StateUnreachable)))
	}
	if v.Problem != "" {
		h.Findings = append(h.Findings, newFinding(toneWarn, "This process", "cannot read quota: "+v.Problem, "Look at the state of its targets."))
	}
	switch {
	case !master:
		h.Tone, h.Title = toneIdle, "Limits are kept by the process of MDT0000: its dashboard shows them."
	case v.TakenMs == 0 && v.Problem == "":
		h.Tone, h.Title = toneBusy, "Usage and limits are being read."
	case v.TakenMs == 0:
		h.Tone, h.Title = toneWarn, "Usage and limits are not known."
	case at > 0:
		h.Tone, h.Title = toneWarn, count(at, "id is", "ids are")+" at a limit and cannot write more."
		if near > 0 {
			h.Title = fmt.Sprintf("%s at a limit and cannot write more, %s near one.", count(at, "id is", "ids are"), count(near, "is", "are"))
		}
	case near > 0:
		h.Tone, h.Title = toneBusy, count(near, "id is", "ids are")+" near a limit."
	case len(v.IDs) == 0:
		h.Title = "Nobody has a limit."
	default:
		h.Title = "Nobody is near a limit."
	}
	if h.Tone == toneOK && len(h.Findings) > 0 {
		h.Tone = toneWarn
	}
	return h
}

// judgeQuotaID is the finding about an id at or near a limit.
func judgeQuotaID(q *quotaIDView, now time.Time) finding {
	what, u := "space", &q.Space
	if q.Inodes.urgency() > q.Space.urgency() {
		what, u = "inodes", &q.Inodes
	}
	f := finding{Tone: q.Tone, Subject: kindWords[q.Kind] + " " + ownerText(q.ID, q.Name)}
	raise := fmt.Sprintf(deleteFiles+", or raise the limit: lfs setquota -%c %d%s%s MOUNT", q.Kind[0], q.ID, q.Space.raise("b", 1<<20, "M"), q.Inodes.raise("i", 1, ""))
	switch left := graceLeft(u, now); {
	case u.GraceEndsMs != nil && left <= 0:
		f.Title, f.Remedy = "has been above its soft limit of "+what+" for too long", raise
	case u.blocked:
		f.Title, f.Remedy = "has used up its "+what, raise
	case u.GraceEndsMs != nil:
		f.Title = fmt.Sprintf("is above its soft limit of %s; in %s it cannot write more", what, words(left.Milliseconds()))
		f.Remedy = raise
	case u.over:
		f.Title, f.Remedy = "is above its soft limit of "+what, raise
	default:
		f.Title, f.Remedy = fmt.Sprintf("has used %.0f %% of its %s", u.Share*100, what), raise
	}
	return f
}

// raise gives the options of lfs setquota that make room, if room is short. letter is that of the soft limit; the hard one has its capital.
func (u *quotaUseView) raise(letter string, unit uint64, suffix string) (options string) {
	aboveSoft := u.Soft != 0 && u.Used > u.Soft
	if !aboveSoft && u.Share < nearLimit {
		return ""
	}
	want := (u.Used+u.Used/2)/unit + 1
	if aboveSoft && u.Hard/unit*unit > u.Used { // The hard limit is not in the way.
		want = min(want, u.Hard/unit)
	}
	if u.Soft != 0 {
		options = fmt.Sprintf(" -%s %d%s", letter, want, suffix)
	}
	if u.Hard != 0 && u.Hard < want*unit {
		options += fmt.Sprintf(" -%s %d%s", strings.ToUpper(letter), want, suffix)
	}
	return options
}

// quotaHints names who is above a limit. Quota then works as it should, so none of them counts against the file system's health.
func (f *feed) quotaHints(now time.Time) (hints []finding) {
	if f.quotas.ask == nil {
		return nil
	}
	for _, q := range f.quotas.view(f.registry, now).IDs {
		if q.Above && len(hints) < quotaFindings {
			q.Tone = toneIdle
			hints = append(hints, judgeQuotaID(&q, now))
		}
	}
	f.adviseTrash(hints, now)
	return hints
}

// urgency orders what an id is near: a limit that is reached, then a soft one that is passed, then how full the rest is.
func (u *quotaUseView) urgency() float64 {
	if (u.GraceEndsMs != nil || u.over) && !u.blocked {
		return 1.5
	}
	if u.blocked {
		return 1 + u.Share
	}
	return u.Share
}

func graceLeft(u *quotaUseView, now time.Time) time.Duration {
	if u.GraceEndsMs == nil {
		return 0
	}
	return time.UnixMilli(*u.GraceEndsMs).Sub(now)
}
