package dash

import (
	"encoding/json"
	"strings"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/redundancy"
)

// scrubView is a target's parameter scrub_status, which lctl scrub_status --json prints too.
type scrubView struct {
	State         string        `json:"state"`
	Yielding      bool          `json:"yielding,omitempty"`
	Error         string        `json:"error,omitempty"`
	ReadBytes     int64         `json:"read_bytes"`
	TotalBytes    int64         `json:"total_bytes"`
	Percent       int64         `json:"percent"`
	Last          *scrubPass    `json:"last,omitempty"`
	Next          string        `json:"next,omitempty"` // RFC 3339
	DamagedFiles  int64         `json:"damaged_files"`
	DamagedRanges int64         `json:"damaged_ranges"`
	Damaged       []damagedView `json:"damaged"` // the oldest finds
}

type scrubPass struct {
	Completed string `json:"completed"` // RFC 3339
}

type damagedView struct {
	Kind   string `json:"kind"`
	FID    string `json:"fid,omitempty"`
	Path   string `json:"path,omitempty"` // added by the dashboard
	Object string `json:"object,omitempty"`
	Detail string `json:"detail"`
}

// scrubOf decodes scrub_status; nil if it cannot.
func scrubOf(text string) (v *scrubView) {
	if json.Unmarshal([]byte(text), &v) != nil {
		return nil
	}
	return v
}

// withPaths returns a copy that has the paths which are known by now.
func (v *scrubView) withPaths(paths *resolver) *scrubView {
	if v == nil {
		return nil
	}
	named := *v
	named.Damaged = make([]damagedView, len(v.Damaged))
	for i, d := range v.Damaged {
		if file, err := fid.Parse(d.FID); err == nil {
			if known := paths.of(file); len(known) > 0 {
				d.Path = known[0]
			}
		}
		d.Detail = printable(d.Detail)
		named.Damaged[i] = d
	}
	return &named
}

// judgeIntegrity makes findings of what reads and scrub have found on a target.
func judgeIntegrity(t *targetView) (found []finding) {
	if t.DamagedRanges > 0 {
		found = append(found, newFinding(toneBad, t.Name, "has a damaged database",
			"It serves what it can read. Check its disk, then stop it and run strake check --repair --data with its data directory."))
	}
	if t.ScrubOverdue {
		found = append(found, newFinding(toneWarn, t.Name, "has not completed a scrub for twice its interval",
			"See lctl scrub_status on its host. If the scrub is too slow, raise osd-strake.*.scrub_busy_percent or scrub_max_mb."))
	}
	return found
}

// damage makes findings of damaged files and of disks that had to be repaired. Damage in all copies is one finding, whichever OSTs list the file.
func (o *overview) damage() (found []finding) {
	const restore = "List them with lfs find MOUNT --damaged, and restore them from a backup or remove them. "
	var copies redundancy.Status
	if o.Redundancy != nil {
		copies = o.Redundancy.Status
	}
	lost := newFinding(toneBad, "The file system",
		"has "+count(int(copies.UnrepairableFiles), "file that is", "files that are")+" damaged in every usable copy",
		"If an OST with another copy is down, start it first. If an OST was put back to a snapshot, follow its finding first. "+
			restore+"Check the disks.")
	if len(copies.Unrepairable) > 0 {
		lost.Title += ": " + printable(strings.Join(copies.Unrepairable, ", "))
	}
	if n := uint64(len(copies.Unrepairable)); n > 0 && n < copies.UnrepairableFiles {
		lost.Title += " and others"
	}
	for i := range o.Targets {
		t := &o.Targets[i]
		if t.inOutage() {
			continue
		}
		switch title := "has " + count(int(t.DamagedFiles), "damaged file", "damaged files"); {
		case t.DamagedFiles == 0:
		case copies.UnrepairableFiles > 0 && t.Kind == "OST":
			lost.Targets = append(lost.Targets, affected{t.Name, title})
		default:
			found = append(found, newFinding(toneWarn, t.Name, title, restore+"Check the disk, unless lctl restored names them as spliced."))
		}
		if n := copies.RepairedBlocks[t.Name]; n > 0 {
			found = append(found, newFinding(toneIdle, t.Name, "had "+count(int(n), "bad block", "bad blocks")+" repaired from other copies",
				"Its disk may be failing: look at the kernel's log and at SMART, and run lctl scrub_start on its host. To empty it: lctl drain "+t.Name))
		}
	}
	if n := copies.OrphanObjects; n > 0 { // Only a hint: a client that dies together with the MDS leaves some.
		found = append(found, newFinding(toneIdle, "The file system", "has set aside "+count(int(n), "object", "objects")+" with data that no file lists",
			"Their files were lost in a crash or a restore. See lctl restored "+o.FSName+"-MDT0000, and decide with --destroy-orphans or --keep-orphans."))
	}
	if copies.UnrepairableFiles > 0 {
		found = append(found, lost)
	}
	return found
}
