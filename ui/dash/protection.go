package dash

import (
	"slices"
	"time"
)

const (
	// backupOld is the age from which a backup is no protection to speak of. newTime is how long first steps are offered.
	backupOld = 7 * 24 * time.Hour
	newTime   = 7 * 24 * time.Hour
)

// Backups is what an MDS knows of its backups.
type Backups struct {
	// NewestMs is the Unix time of the newest one, and 0 if there is none. File may be empty even so.
	NewestMs int64  `json:"newestMs,omitempty"`
	File     string `json:"file,omitempty"`
	// ElsewhereMs is NewestMs of those that are not on the MDT's own file system.
	ElsewhereMs int64 `json:"elsewhereMs,omitempty"`
	// Dir, EverySec and Keep are the schedule, if there is one. Problem says why its last backup has failed.
	Dir      string `json:"dir,omitempty"`
	EverySec int64  `json:"everySec,omitempty"`
	Keep     int    `json:"keep,omitempty"`
	Problem  string `json:"problem,omitempty"`
}

// backupReport is what the MDT's process reports about backups.
type backupReport struct {
	Backups
	// SinceMs is the earliest time at which the file system is known to have run.
	SinceMs int64 `json:"sinceMs"`
}

// ownBackups is nil unless this process serves the MDT.
func (f *feed) ownBackups(self *Self) *backupReport {
	if self.Backups == nil {
		return nil
	}
	r := &backupReport{*self.Backups, unixMilli(self.Started)}
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := len(f.events) - 1; i >= 0; i-- {
		if e := &f.events[i]; e.Node == f.name { // Other processes have other clocks.
			r.SinceMs = min(r.SinceMs, e.AtMs)
			break
		}
	}
	return r
}

// backups is nil while the MDT's process does not report.
func (f *feed) backups(now time.Time) *backupReport {
	if r := f.ownBackups(new(f.self())); r != nil {
		return r
	}
	for _, n := range f.others(now) {
		if n.Home && !n.origin(now).Stale {
			return n.Backups
		}
	}
	return nil
}

func (o *overview) replicated() bool { return o.Group != nil && o.Group.Voters > 1 }

// findings says whether the metadata would survive the MDT's disk. r may be nil.
// To run without protection is the operator's choice, so it is a hint: monitoring scripts take a warning for a fault.
func (r *backupReport) findings(o *overview, now time.Time) []finding {
	f := newFinding(toneIdle, "The metadata", "has no backup and no replica",
		"Without the MDT's disk no file can be found. Add two MDS with --replica, or start the MDS with --backup-dir DIR on another disk. "+
			"For one backup now: lctl backup "+o.FSName+"-MDT0000 FILE")
	switch {
	case r == nil:
		return nil
	case r.Problem != "":
		f.Tone = toneWarn
		f.Title = "could not be backed up: " + printable(r.Problem)
		f.Remedy = "See that the MDS can write to " + printable(r.Dir) + ". It tries again within a minute."
	case o.replicated(), now.Sub(time.UnixMilli(r.ElsewhereMs)) < backupOld+time.Duration(r.EverySec)*time.Second:
		return nil
	case r.NewestMs > r.ElsewhereMs:
		f.Title = "has no replica, and its newest backup is on the MDT's own disk"
	case r.NewestMs != 0:
		f.Title = "has no replica, and its newest backup is " + words(now.UnixMilli()-r.NewestMs) + " old"
	}
	return []finding{f}
}

// firstStep is something that every new file system needs.
type firstStep struct {
	Key   string `json:"key"` // oss, client or backup
	Title string `json:"title"`
	Done  bool   `json:"done"`
}

func (f *feed) addFirstSteps(o *overview, now time.Time) {
	r := f.backups(now)
	if r == nil || o.Problem != "" || o.Traffic == nil || now.Sub(time.UnixMilli(r.SinceMs)) > newTime {
		return
	}
	steps := []firstStep{
		{"oss", "Add a storage server, which holds the data of files.", slices.ContainsFunc(o.Targets, func(t targetView) bool { return t.Kind == "OST" })},
		{"client", "Mount the file system on a client.", o.Traffic.Clients > 0 || o.Files != nil && o.Files.Total-o.Files.Free > 1},
		{"backup", "Protect the metadata with a backup on another disk, or with replicas.", o.replicated() || r.ElsewhereMs != 0},
	}
	if slices.ContainsFunc(steps, func(s firstStep) bool { return !s.Done }) {
		o.FirstSteps = steps
	}
}
