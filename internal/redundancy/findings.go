package redundancy

import (
	"fmt"
	"time"

	"github.com/strakefs/strake/internal/membership"
)

// Mirrored reports whether anybody has asked for copies.
func (s *Status) Mirrored() bool {
	return s.DefaultCopies > 1 || s.DegradedFiles+s.FilesByCopies[2]+s.FilesByCopies[3] > 0
}

// Findings says what is wrong with the copies, worst first. Where nobody has asked for any, a finding about the OST that is down says it all.
func (s *Status) Findings() (found []membership.Finding) {
	add := func(severity membership.Severity, title, remedy string) {
		found = append(found, membership.Finding{Severity: severity, Subject: "The file system", Title: title, Remedy: remedy})
	}
	if s.LostFiles > 0 && (s.Mirrored() || len(s.Away) == 0) {
		add(membership.Critical, "has "+plural(s.LostFiles, "file", "files")+" without a usable copy",
			"Start the OSTs that are down, and the files are back. If their disks are gone, wait for the rebuild of the other files: "+
				"lctl drain OST --list then names those to remove or to restore from a backup.")
	}
	const addDomain = "Start or add an OSS on another host, or with another --failure-domain, in the files' pool if they have one; or make room on a full one. " +
		"Missing copies are then made automatically."
	if s.UnplacedFiles > 0 {
		add(membership.Warning, "has "+plural(s.UnplacedFiles, "degraded file", "degraded files")+" with no failure domain for another copy", addDomain)
	} else if s.Counted && s.DefaultCopies > max(s.FailureDomains, 1) {
		add(membership.Warning, fmt.Sprintf("has %s for %d copies, so new files are degraded",
			plural(s.FailureDomains, "failure domain", "failure domains"), s.DefaultCopies), addDomain)
	}
	if s.DegradedFiles > s.UnplacedFiles {
		title := "has " + plural(s.DegradedFiles-s.UnplacedFiles, "degraded file", "degraded files")
		if s.BytesLeft > 0 && s.BytesDone > 0 {
			title += fmt.Sprintf(", %.0f %% rebuilt", 100*s.Share())
		}
		if s.SecondsLeft > 0 {
			title += fmt.Sprintf(", %v left", time.Duration(s.SecondsLeft)*time.Second)
		}
		add(membership.Warning, title, "They are usable, and the MDS restores their copies by itself: see lctl rebuild_status. Take no other server down until then.")
	}
	return found
}

// Share is how much of the work is done, from 0 to 1.
func (p Progress) Share() float64 {
	done, left := float64(p.BytesDone), float64(p.BytesLeft)
	if left == 0 {
		done, left = float64(p.FilesDone), float64(p.FilesLeft)
	}
	return done / max(done+left, 1)
}
