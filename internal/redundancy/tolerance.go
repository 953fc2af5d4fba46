package redundancy

import (
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/membership"
)

// Margin is how many disks, or else how many servers, can fail at once, whichever they are. Each target and replica counts as one disk.
type Margin struct {
	Disks   int `json:"disks"`
	Servers int `json:"servers"`
}

// Tolerance is what can fail now while every file stays whole and usable.
type Tolerance struct {
	// Margin is the lesser of Metadata and Data.
	Margin
	// Metadata is about the names and the first bytes of files, which are on the MDT. Data is about the rest.
	Metadata Margin `json:"metadata"`
	Data     Margin `json:"data"`
	// Summary is one sentence. Advice says how to raise a margin of zero, and is empty otherwise.
	Summary string `json:"summary"`
	Advice  string `json:"advice,omitempty"`
}

// Tolerate works out the Tolerance. group is nil for an MDS alone. ostHosts counts the hosts with an OST that is up.
func Tolerate(s *Status, group *membership.Status, ostHosts int) Tolerance {
	t := Tolerance{Metadata: metadataMargin(group)}
	if !s.Counted {
		t.Summary = "What can fail without loss is not known until the MDT has counted the copies of all files."
		return t
	}
	// While no file has objects, the answer is about the first one that will.
	next := min(s.NewCopies(), s.FailureDomains)
	t.Data = Margin{spare(s.FilesByCopies, next), spare(s.FilesByHosts, min(next, ostHosts))}
	t.Margin = Margin{min(t.Metadata.Disks, t.Data.Disks), min(t.Metadata.Servers, t.Data.Servers)}
	loss := "loss"
	if s.UnrepairableFiles > 0 {
		loss = "further loss (" + files(s.UnrepairableFiles) + " damage in every copy)"
	}
	switch {
	case t.Servers > 0:
		t.Summary = fmt.Sprintf("Any %s or any %s can fail without %s.",
			phrase.Count(t.Disks, "disk", "disks"), phrase.Count(t.Servers, "server", "servers"), loss)
		return t
	case t.Disks > 0:
		t.Summary = fmt.Sprintf("Any %s can fail without %s, but not every server: ", phrase.Count(t.Disks, "disk", "disks"), loss)
	default:
		t.Summary = "One failed disk or server can make files unusable: "
	}
	cause, advice := s.weakness(t.Data)
	why, what := metadataWeakness(group, t.Metadata)
	if t.Data.Servers > 0 {
		cause = why
		advice = what
	} else if t.Metadata.Servers == 0 {
		cause = why + ", and " + cause
		advice = what + " " + advice
	}
	t.Summary = t.Summary + cause + "."
	t.Advice = advice
	return t
}

// spare is how many copies the worst file can do without.
func spare(files [4]uint64, ifNoFiles int) int {
	fewest := slices.IndexFunc(files[:], func(n uint64) bool { return n > 0 })
	if fewest < 0 {
		fewest = ifNoFiles
	}
	return max(fewest-1, 0)
}

// metadataMargin is what leaves a majority of voters that have whole tables.
func metadataMargin(group *membership.Status) (m Margin) {
	if group == nil {
		return m
	}
	voters, _ := group.Voters()
	extra, perHost := -(voters/2 + 1), map[string]int{}
	for _, r := range group.Replicas {
		if r.Voter && r.Role != membership.Down && r.Rebuild == "" && r.Disk != membership.DiskHung {
			perHost[HostOf(r.Address)]++
			extra++
		}
	}
	m.Disks = max(extra, 0)
	for _, n := range slices.Backward(slices.Sorted(maps.Values(perHost))) {
		if extra -= n; extra >= 0 {
			m.Servers++
		}
	}
	return m
}

// HostOf is the host of an address, and empty for a target within the process.
func HostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

func metadataWeakness(group *membership.Status, m Margin) (cause, advice string) {
	switch {
	case group == nil || len(group.Replicas) < 2:
		return "the MDT (names and first bytes) has no replicas", "Add two MDS with --replica."
	case m.Disks == 0:
		return "the MDT (names and first bytes) has no replica to spare", "Have three replicas up: see lctl replica_status."
	}
	return "replicas of the MDT share a server", "Give each replica its own host."
}

func (s *Status) weakness(m Margin) (cause, advice string) {
	const status, domains = "See lctl rebuild_status.", "Have OSTs on two hosts or more, and no two failure domains on one host."
	coded := s.Coding.CodedFiles > 0
	switch single := s.FilesByCopies[1]; {
	case s.FilesByCopies[0] > 0 && coded:
		return files(s.FilesByCopies[0]) + " no usable copy now, or more objects missing than parity makes up for", status
	case s.FilesByCopies[0] > 0:
		return files(s.FilesByCopies[0]) + " no usable copy now", status
	case single > s.DegradedFiles && s.Coding.InUse(): // A file with a code has more, unless it is degraded.
		return files(single) + " one copy", "Mirror the files without an erasure code with lfs mirror extend -N=2, or give them one with lfs migrate --ec."
	case single > s.DegradedFiles:
		return files(single) + " one copy", "Mirror all files with lfs mirror extend -r -N=2 MOUNT."
	case single > 0 && coded:
		return files(single) + " one usable copy, or no parity to spare", status
	case single > 0:
		return files(single) + " one usable copy", status
	case m.Disks > 0 && coded:
		return "copies or erasure-coded objects of a file share a server", "Have no two failure domains on one host."
	case m.Disks > 0:
		return "copies of a file share a server", domains
	case s.NewCopies() > 1:
		return "there are too few failure domains for copies", domains
	}
	return "the default is one copy of a file", "Mirror new files with lctl set_param -P 'lod.*.default_copies=2'."
}

func files(n uint64) string { return phrase.Count(n, "file has", "files have") }
