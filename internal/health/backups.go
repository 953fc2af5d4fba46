package health

import (
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/phrase"
)

// backupOld is the age from which a backup is no protection to speak of.
const backupOld = 7 * 24 * time.Hour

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

// BackupReport is what the MDT's process reports about backups.
type BackupReport struct {
	Backups
	// SinceMs is the earliest time at which the file system is known to have run.
	SinceMs int64 `json:"sinceMs"`
}

// FollowerBackups is the backups of a replica that does not lead. Each replica follows a schedule of its own.
type FollowerBackups struct {
	Replica string
	Backups
}

// Replicated reports whether the MDT has more than one replica with a vote.
func (c *Cluster) Replicated() bool {
	if c.Group == nil {
		return false
	}
	voters, _ := c.Group.Voters()
	return voters > 1
}

// checkBackups says whether the metadata would survive the MDT's disk. r may be nil. To run without protection is the
// operator's choice, so it is a hint: monitoring scripts take a warning for a fault.
func (c *Cluster) checkBackups(r *BackupReport) []admin.Finding {
	if r == nil {
		return nil
	}
	f := admin.Hint.Finding(admin.KindBackup, "The metadata", "has no backup and no replica",
		"Without the MDT's disk no file can be found. Add two MDS with --replica, "+
			"or start the MDS with --backup-dir DIR on another disk. For one backup now: lctl backup "+c.FSName+"-MDT0000 FILE")
	fresh := c.Now.Sub(time.UnixMilli(r.ElsewhereMs)) < backupOld+time.Duration(r.EverySec)*time.Second
	switch {
	case r.Problem != "":
		f = backupFailed("", &r.Backups)
	case c.Replicated() || fresh:
		return nil
	case r.NewestMs > r.ElsewhereMs:
		f.Title = "has no replica, and its newest backup is on the MDT's own disk"
	case r.NewestMs != 0:
		f.Title = "has no replica, and its newest backup is " + phrase.Age(c.Now.UnixMilli()-r.NewestMs) + " old"
	}
	return []admin.Finding{f}
}

func checkFollowerBackups(followers []FollowerBackups) (found []admin.Finding) {
	for _, f := range followers {
		if f.Problem != "" {
			found = append(found, backupFailed(" by replica "+phrase.Printable(f.Replica), &f.Backups))
		}
	}
	return found
}

func backupFailed(byWhom string, b *Backups) admin.Finding {
	return admin.Warning.Finding(admin.KindBackup, "The metadata", "could not be backed up"+byWhom+": "+phrase.Printable(b.Problem),
		"See that the MDS can write to "+phrase.Printable(b.Dir)+". It tries again within a minute.")
}
