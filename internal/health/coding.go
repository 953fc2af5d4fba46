package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/redundancy"
)

// unfitCodes is the one finding, if any, about the codes that need more failure domains than there are. An outage can be its cause.
func unfitCodes(s *redundancy.Status) []admin.Finding {
	const named = 3
	var parts []string
	for _, u := range s.Coding.Unfit {
		where := "it"
		if u.Pool != "" {
			where = "the pool " + phrase.Printable(u.Pool)
		}
		parts = append(parts, fmt.Sprintf("%s mirrored (%s needs %d, %s has %d)",
			phrase.Count(u.Files, "file stays", "files stay"), u.Code, u.Needs, where, u.Has))
	}
	if defaultIsUnfit(s) {
		c := &s.Coding
		parts = append(parts, fmt.Sprintf("new files stay mirrored (default_ec=%s needs %d, it has %d)", c.Default, c.DefaultDomains, s.FailureDomains))
	}
	if len(parts) == 0 {
		return nil
	}
	return []admin.Finding{admin.Warning.Finding(admin.KindCodeUnfit, fileSystem,
		"has too few failure domains for erasure coding: "+phrase.Some(named, parts),
		"Each object of a code needs its own failure domain. Mirrors take more space, and are coded by themselves once there are enough. "+
			addDomain+" Or choose a narrower code: lod.*.default_ec or lfs setstripe --ec for new files, lfs migrate --ec for existing ones.")}
}

// defaultIsUnfit reports whether the default code lacks failure domains, and no waiting file says so.
func defaultIsUnfit(s *redundancy.Status) bool {
	isDefault := func(u redundancy.UnfitCode) bool { return u.Code == s.Coding.Default && u.Pool == "" }
	most := s.FailureDomains + len(s.FullOSTs) // A full OST has its own finding, and may be all that a domain has.
	return s.Counted && most > 0 && most < s.Coding.DefaultDomains && !slices.ContainsFunc(s.Coding.Unfit, isDefault)
}

// checkCoding returns the findings about erasure coding that no outage explains.
func (c *Cluster) checkCoding() (found []admin.Finding) {
	if c.Redundancy == nil {
		return nil
	}
	s := &c.Redundancy.Status.Coding
	if s.MismatchFiles > 0 {
		found = append(found, mismatches(s))
	}
	waiting := phrase.Count(s.WaitingFiles, "file", "files")
	if s.Paused {
		found = append(found, admin.Warning.Finding(admin.KindCodingPaused, fileSystem,
			"has paused erasure coding, with "+waiting+" still mirrored: a client of release 0.2.0 or older is connected",
			"That client could not write coded files. Upgrade strake there, unmount it, or mount it read-only, and coding goes on by itself."))
	}
	if s.HeldFiles > 0 {
		found = append(found, admin.Hint.Finding(admin.KindCodingHeld, fileSystem,
			"has "+phrase.Count(s.HeldFiles, "file that snapshots keep", "files that snapshots keep")+" mirrored"+someNames(s.Held, s.HeldFiles),
			"Parity would not protect the older bytes that a snapshot has. Each file is coded once the snapshots from before its last change are gone."))
	}
	if s.Hurried {
		found = append(found, admin.Hint.Finding(admin.KindCodingHurried, fileSystem,
			"is short of space, and codes "+waiting+" without waiting for lod.*.ec_delay",
			"New data may be written more slowly, and a write to a coded file fails without room for its mirrors. "+
				deleteFiles(c.KeepsTrash)+" or add an OST."))
	}
	return found
}

// mismatches is critical because the data may be wrong already, and an object that is computed from such parity would be.
func mismatches(s *redundancy.Coding) admin.Finding {
	title := "has " + phrase.Count(s.MismatchFiles, "file whose parity does not fit its data", "files whose parity does not fit their data")
	return admin.Critical.Finding(admin.KindParityMismatch, fileSystem, title+someNames(s.Mismatches, s.MismatchFiles),
		"The checksums do not tell which is wrong, and a lost object would be reconstructed with wrong bytes. Take no server down. "+
			"Check each file's contents, and restore it from a backup if they are wrong. "+
			"If they are right, compute its parity anew: lfs mirror resync FILE")
}

// someNames ends a title about so many files with the names that are known.
func someNames(names []string, files uint64) (text string) {
	if len(names) == 0 {
		return ""
	}
	text = ": " + phrase.Printable(strings.Join(names, ", "))
	if uint64(len(names)) < files {
		text += " and others"
	}
	return text
}
