package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

const (
	// NearLimit is the share of a limit from which an owner is near it.
	NearLimit = 0.8
	// quotaFindings is how many owners get a finding of their own. The page's table has all.
	quotaFindings = 8
)

// Quota is what a process knows of the owners that have a limit.
type Quota struct {
	// Owners has those that are nearest to a limit first.
	Owners []QuotaOwner
	// Master says that this process has the quota master, and Read that Owners is from there.
	Master, Read bool
	// Problem says why the last read has failed.
	Problem    string
	KeepsTrash bool
}

// QuotaOwner is a user, group or project with a limit.
type QuotaOwner struct {
	Kind     string         `json:"kind" enum:"usr,grp,prj"`
	ID       uint32         `json:"id"`
	Name     string         `json:"name,omitempty"`
	Above    bool           `json:"above"` // a soft limit is exceeded, or a hard one reached
	Severity admin.Severity `json:"tone"`
	Near     bool           `json:"near"`
	Space    QuotaUse       `json:"space"`
	Inodes   QuotaUse       `json:"inodes"`
	Qunit    uint64         `json:"qunit"`
	Granted  uint64         `json:"granted"`
	Default  bool           `json:"default"`
	Missing  bool           `json:"missing"`
	Targets  []QuotaShare   `json:"targets"`
}

// QuotaUse is what an owner uses of space, in bytes, or of inodes. A limit of 0 is none.
type QuotaUse struct {
	Used        uint64  `json:"used"`
	Soft        uint64  `json:"soft"`
	Hard        uint64  `json:"hard"`
	Share       float64 `json:"share"`
	GraceEndsMs *int64  `json:"grace_ends_ms,omitempty"` // while the soft limit is passed

	// Blocked says that more is refused.
	Blocked bool `json:"-"`
}

// QuotaShare is what an owner uses at one target.
type QuotaShare struct {
	Name    string `json:"name"`
	Bytes   uint64 `json:"bytes"`
	Granted uint64 `json:"granted"`
	Inodes  uint64 `json:"inodes"`
	Missing bool   `json:"missing"`
}

// CheckQuota says who is at a limit, who will be soon, and whether all usage is known. It is for the Quota page: the
// file system's health gets only hints.
func CheckQuota(q Quota, now time.Time) admin.Health {
	h := noFindings(admin.OK, "")
	var at, near int
	for i := range q.Owners {
		o := &q.Owners[i]
		switch {
		case !o.Near:
			continue
		case o.Severity == admin.Critical:
			at++
		default:
			near++
		}
		if len(h.Findings) < quotaFindings {
			h.Findings = append(h.Findings, checkOwner(o, q.KeepsTrash, now))
		}
	}
	if more := at + near - quotaFindings; more > 0 {
		h.Findings = append(h.Findings, admin.Warning.Finding(admin.KindQuota, fmt.Sprint(more, " more"), "near a limit",
			"The table has all of them."))
	}
	if slices.ContainsFunc(q.Owners, func(o QuotaOwner) bool { return o.Missing }) {
		h.Findings = append(h.Findings, admin.Warning.Finding(admin.KindQuota, "Usage", "is not known on a target that did not answer",
			"All that it was granted counts as used, as it does for applications. "+unreachableRemedy))
	}
	if q.Problem != "" {
		h.Findings = append(h.Findings, admin.Warning.Finding(admin.KindQuota, "This process", "cannot read quota: "+q.Problem,
			"Look at the state of its targets."))
	}
	h.Severity, h.Title = q.headline(at, near)
	if h.Severity == admin.OK && len(h.Findings) > 0 {
		h.Severity = admin.Warning
	}
	return h
}

// headline sums up how many owners are at a limit, and how many near one.
func (q *Quota) headline(at, near int) (admin.Severity, string) {
	blocked := phrase.Count(at, "id is", "ids are") + " at a limit and cannot write more"
	switch {
	case !q.Master:
		return admin.Hint, "Limits are kept by the process of MDT0000: its dashboard shows them."
	case !q.Read && q.Problem == "":
		return admin.Transient, "Usage and limits are being read."
	case !q.Read:
		return admin.Warning, "Usage and limits are not known."
	case at > 0 && near > 0:
		return admin.Warning, blocked + ", " + phrase.Count(near, "is", "are") + " near one."
	case at > 0:
		return admin.Warning, blocked + "."
	case near > 0:
		return admin.Transient, phrase.Count(near, "id is", "ids are") + " near a limit."
	case q.Problem != "" || slices.ContainsFunc(q.Owners, func(o QuotaOwner) bool { return o.Missing }):
		return admin.Warning, "It is not known whether anybody is near a limit."
	case len(q.Owners) == 0:
		return admin.OK, "Nobody has a limit."
	}
	return admin.OK, "Nobody is near a limit."
}

// quotaHints names who is above a limit.
func (c *Cluster) quotaHints(owners []QuotaOwner) (hints []admin.Finding) {
	for i := range owners {
		if owners[i].Above && len(hints) < quotaFindings {
			f := checkOwner(&owners[i], c.KeepsTrash, c.Now)
			f.Severity = admin.Hint
			hints = append(hints, f)
		}
	}
	return hints
}

// checkOwner is the finding about an owner at or near a limit.
func checkOwner(o *QuotaOwner, keepsTrash bool, now time.Time) admin.Finding {
	what, u := "space", &o.Space
	if o.Inodes.urgency() > o.Space.urgency() {
		what = "inodes"
		u = &o.Inodes
	}
	f := admin.Finding{Severity: o.Severity, Kind: admin.KindQuota, Subject: phrase.OwnerKind(o.Kind) + " " + phrase.Owner(o.ID, o.Name)}
	f.Remedy = fmt.Sprintf("%s, or raise the limit: lfs setquota -%c %d%s%s MOUNT",
		deleteFiles(keepsTrash), o.Kind[0], o.ID, o.Space.raise("b", 1<<20, "M"), o.Inodes.raise("i", 1, ""))
	if o.Missing {
		f.Remedy = "A target does not answer, so its whole share counts as used. " + f.Remedy
	}
	inGrace := u.GraceEndsMs != nil
	var graceLeft time.Duration
	if inGrace {
		graceLeft = time.UnixMilli(*u.GraceEndsMs).Sub(now)
	}
	switch {
	case inGrace && graceLeft <= 0:
		f.Title = "has been above its soft limit of " + what + " for too long"
	case u.Blocked:
		f.Title = "has used up its " + what
	case inGrace:
		f.Title = "is above its soft limit of " + what + "; in " + phrase.Age(graceLeft.Milliseconds()) + " it cannot write more"
	case u.aboveSoft():
		f.Title = "is above its soft limit of " + what
	case u.Soft != 0:
		f.Title = fmt.Sprintf("has used %.0f %% of its soft limit of %s", u.ofNearest()*100, what)
	default:
		f.Title = fmt.Sprintf("has used %.0f %% of its %s", u.Share*100, what)
	}
	return f
}

func (u *QuotaUse) aboveSoft() bool { return u.Soft != 0 && u.Used > u.Soft }

// ofNearest is the use as a share of the soft limit, or else of the hard one.
func (u *QuotaUse) ofNearest() float64 {
	if u.Soft != 0 {
		return float64(u.Used) / float64(u.Soft)
	}
	return u.Share
}

// urgency orders uses: a limit that is reached, then a soft one that is passed, then how full the rest is.
func (u *QuotaUse) urgency() float64 {
	switch {
	case u.Blocked:
		return 1 + u.Share
	case u.GraceEndsMs != nil || u.aboveSoft():
		return 1.5
	}
	return u.ofNearest()
}

// raise gives the options of lfs setquota that make room, if room is short. letter is that of the soft limit; the hard
// one has its capital, and stays as far above the soft one as it was.
func (u *QuotaUse) raise(letter string, unit uint64, suffix string) (options string) {
	if u.ofNearest() < NearLimit && u.Share < NearLimit {
		return ""
	}
	want := (u.Used+u.Used/2)/unit + 1
	hard := want
	if u.Soft != 0 {
		options = fmt.Sprintf(" -%s %d%s", letter, want, suffix)
		hard += max((u.Hard-min(u.Soft, u.Hard))/unit, 1)
	}
	if u.Hard != 0 && u.Hard <= want*unit {
		options += fmt.Sprintf(" -%s %d%s", strings.ToUpper(letter), hard, suffix)
	}
	return options
}
