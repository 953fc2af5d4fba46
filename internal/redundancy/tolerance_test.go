package redundancy

import (
	"strings"
	"testing"

	"github.com/strakefs/strake/internal/membership"
)

// groupOn has a voter on each host; "-" is one that is down.
func groupOn(hosts string) *membership.Status {
	g := new(membership.Status)
	for _, h := range hosts {
		r := membership.Replica{Address: string(h) + ":9880", Voter: true, Role: membership.Follower}
		if h == '-' {
			r.Role = membership.Down
		}
		g.Replicas = append(g.Replicas, r)
	}
	return g
}

func TestTolerate(t *testing.T) {
	type counts = [4]uint64
	for name, c := range map[string]struct {
		group         *membership.Status
		copies, hosts counts
		want          Margin
		says          string
	}{
		"three hosts":           {groupOn("abc"), counts{2: 9}, counts{2: 9}, Margin{1, 1}, "Any 1 disk or any 1 server"},
		"five hosts":            {groupOn("abcde"), counts{3: 9}, counts{3: 9}, Margin{2, 2}, "Any 2 disks"},
		"no file yet":           {groupOn("abc"), counts{}, counts{}, Margin{1, 1}, "Any 1 disk"},
		"an MDS alone":          {nil, counts{3: 9}, counts{3: 9}, Margin{}, "first bytes) has no replicas"},
		"a replica is down":     {groupOn("ab-"), counts{2: 9}, counts{2: 9}, Margin{}, "no replica to spare"},
		"replicas share a host": {groupOn("aab"), counts{2: 9}, counts{2: 9}, Margin{1, 0}, "replicas of the MDT share"},
		"five on three hosts":   {groupOn("aabbc"), counts{3: 9}, counts{3: 9}, Margin{2, 1}, "any 1 server"},
		"copies share a host":   {groupOn("abc"), counts{2: 9}, counts{1: 1, 2: 8}, Margin{1, 0}, "copies of a file share"},
		"the worst file counts": {groupOn("abc"), counts{1: 1, 3: 9}, counts{1: 1, 3: 9}, Margin{}, "1 file has one copy"},
		"lost already":          {groupOn("abc"), counts{0: 2, 2: 9}, counts{0: 2, 2: 9}, Margin{}, "2 files have no usable"},
	} {
		t.Run(name, func(t *testing.T) {
			s := Status{Counted: true, DefaultCopies: 2, FailureDomains: 3, FilesByCopies: c.copies, FilesByHosts: c.hosts}
			if got := Tolerate(&s, c.group, 3); got.Margin != c.want || !strings.Contains(got.Summary, c.says) || (got.Advice == "") != (c.want.Servers > 0) {
				t.Errorf("%+v, want %+v and %q", got, c.want, c.says)
			}
			if s.Counted = false; Tolerate(&s, c.group, 3).Margin != (Margin{}) {
				t.Error("a promise before all files are counted")
			}
		})
	}
}

func TestToleranceNamesLossThatHasHappened(t *testing.T) {
	mirrored := [4]uint64{2: 9}
	s := Status{Counted: true, DefaultCopies: 2, FailureDomains: 3, FilesByCopies: mirrored, FilesByHosts: mirrored, UnrepairableFiles: 1}
	want := "Any 1 disk or any 1 server can fail without further loss (1 file has damage in every copy)."
	if got := Tolerate(&s, groupOn("abc"), 3).Summary; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestToleranceOfCodedFiles(t *testing.T) {
	type counts = [4]uint64
	coded := Coding{CodedFiles: 9}
	for name, c := range map[string]struct {
		status Status
		says   string
	}{
		"whole":           {Status{Coding: coded, FilesByCopies: counts{2: 9}, FilesByHosts: counts{2: 9}}, "Any 1 disk or any 1 server"},
		"degraded":        {Status{Coding: coded, FilesByCopies: counts{1: 9}, DegradedFiles: 9}, "no parity to spare"},
		"lost":            {Status{Coding: coded, FilesByCopies: counts{0: 9}}, "than parity makes up for"},
		"a plain file":    {Status{Coding: coded, FilesByCopies: counts{1: 1, 2: 9}}, "the files without an erasure code"},
		"a shared server": {Status{Coding: coded, FilesByCopies: counts{2: 9}, FilesByHosts: counts{1: 9}}, "coded objects of a file share"},
		"one domain":      {Status{Coding: Coding{Default: "2+1", DefaultMirrors: 2}, FailureDomains: 1}, "too few failure domains"},
	} {
		c.status.Counted, c.status.DefaultCopies = true, 1
		if got := Tolerate(&c.status, groupOn("abc"), 3); !strings.Contains(got.Summary+got.Advice, c.says) {
			t.Errorf("%s: %+v, want %q", name, got, c.says)
		}
	}
}
