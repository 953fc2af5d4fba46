package redundancy

import (
	"cmp"
	"fmt"
	"strings"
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
			"Start the OSTs that are down, and the files are back. If their disks are gone, remove the files or restore them from a backup. "+
				"Removed files count for as long as they are in the trash. To list the others: lfs find MOUNT --lost")
	}
	if s.UnplacedFiles == 0 && s.Counted && s.DefaultCopies > max(s.FailureDomains, 1) {
		domains, remedy := plural(s.FailureDomains, "failure domain", "failure domains"), addDomain
		if len(s.FullOSTs) > 0 {
			domains, remedy = "room in only "+domains, s.makeRoom()
		}
		add(membership.Warning, fmt.Sprintf("has %s for %d copies, so new files are degraded", domains, s.DefaultCopies), remedy)
	}
	if s.DegradedFiles > 0 {
		title, remedy := s.degraded()
		add(membership.Warning, title, remedy)
	}
	for _, name := range s.HalfDrained {
		found = append(found, membership.Finding{
			Severity: membership.Warning, Subject: name, Title: "is half drained: it takes no new objects, and still has some",
			Remedy: fmt.Sprintf("Finish with lctl drain %s, or reopen it with lctl undrain %[1]s.", name),
		})
	}
	return found
}

const addDomain = "Start or add an OSS on another host, or with another --failure-domain, in the files' pool if they have one."

func (s *Status) makeRoom() string {
	const named = 4
	return "Make room on " + cmp.Or(strings.Join(s.FullOSTs[:min(len(s.FullOSTs), named)], ", "), "the full OSTs") + ", or add an OST."
}

// degraded gives the number of degraded files, split by what they wait for.
func (s *Status) degraded() (title, remedy string) {
	var parts []string
	remedy = "They are usable, and the MDS restores their copies by itself wherever it can: see lctl rebuild_status. "
	if s.DegradedFiles > s.UnplacedFiles {
		part := fmt.Sprintf("%d to be rebuilt", s.DegradedFiles-s.UnplacedFiles)
		if s.SecondsLeft > 0 {
			part += fmt.Sprintf(" (%.0f %% done, %v left)", 100*s.Share(), time.Duration(s.SecondsLeft)*time.Second)
		}
		parts = append(parts, part)
	}
	if s.NoSpaceFiles > 0 {
		parts, remedy = append(parts, fmt.Sprintf("%d waiting for room on a full OST", s.NoSpaceFiles)), remedy+s.makeRoom()+" "
	}
	if s.UnplacedFiles > s.NoSpaceFiles {
		parts, remedy = append(parts, fmt.Sprintf("%d with no failure domain for another copy", s.UnplacedFiles-s.NoSpaceFiles)), remedy+addDomain+" "
	}
	return "has " + plural(s.DegradedFiles, "degraded file", "degraded files") + ": " + strings.Join(parts, ", "),
		remedy + "Take no other server down until then. To list them: lfs find MOUNT --degraded"
}

// Share is how much of the work is done, from 0 to 1.
func (p Progress) Share() float64 {
	done, left := float64(p.BytesDone), float64(p.BytesLeft)
	if left == 0 {
		done, left = float64(p.FilesDone), float64(p.FilesLeft)
	}
	return done / max(done+left, 1)
}
