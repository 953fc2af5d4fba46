package health

import (
	"fmt"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

const (
	// loadTimes is how far past the load at which it should have grown a table may be.
	loadTimes = 2
	// deepChain is the length from which a chain is a finding at a low load.
	deepChain = 16
	// bucketSlots is how many entries a bucket of the client's tables is made for. At such a load, chance alone makes
	// longer chains.
	bucketSlots = 5
	// overPercent is how much of its limit a cache may hold.
	overPercent = 110
)

// CheckTable says what is wrong with a hash table or cache, and false if nothing is. path names it.
func CheckTable(path string, s *stats.TableStats) (admin.Finding, bool) {
	f := admin.Finding{Severity: admin.Warning, Kind: admin.KindTable, Subject: path}
	load, known := s.Theta()
	canGrow := s.GrowTheta > 0 && (s.MaxBuckets < 0 || s.Buckets < s.MaxBuckets)
	unused := s.Entries - max(s.Busy, 0)
	switch {
	case known && canGrow && load > loadTimes*s.GrowTheta:
		f.Title = fmt.Sprintf("has %.2f entries per bucket and should have grown at %.2f", load, s.GrowTheta)
		f.Remedy = "Searches walk long chains. Report it: a table that grows by rule does not get there."
	case float64(s.Longest) >= deepChain*max(1, min(load, bucketSlots)/2):
		f.Title = fmt.Sprintf("has a chain of %d entries", s.Longest)
		f.Remedy = "Searches in that chain are slow. " +
			"When the load is low the names are chosen to meet in one bucket; look who makes them."
	case s.LimitBytes > 0 && s.Bytes > s.LimitBytes/100*overPercent:
		f.Title = fmt.Sprintf("holds %d bytes, its limit is %d", s.Bytes, s.LimitBytes)
		f.Remedy = "Its entries are in use and cannot be put out. Close files, or raise the limit: " + s.Rule
	case s.LimitEntries >= 100 && unused > s.LimitEntries/100*overPercent:
		f.Title = fmt.Sprintf("holds %d entries that nobody uses, its limit is %d", unused, s.LimitEntries)
		f.Remedy = "They should have been put out. Report it, with the rule of the limit: " + s.Rule
	}
	return f, f.Title != ""
}

// SummarizeTables sums up the findings of CheckTable about so many tables.
func SummarizeTables(tables int, found []admin.Finding) admin.Health {
	h := admin.Health{Severity: admin.OK, Findings: found}
	switch {
	case tables == 0:
		h.Severity = admin.Hint
		h.Title = "There is no hash table to show."
	case len(found) > 0:
		h.Severity = admin.Warning
		h.Title = phrase.Count(len(found), "table needs", "tables need") + " a look."
	case tables == 1:
		h.Title = "The only table is in good shape."
	default:
		h.Title = fmt.Sprintf("All %d tables are in good shape.", tables)
	}
	return h
}

// NoteUnknownTables turns the OK of SummarizeTables into a warning if some servers do not report.
func NoteUnknownTables(h *admin.Health, silent []string) {
	if len(silent) > 0 && h.Severity == admin.OK {
		h.Severity = admin.Warning
		h.Title = "The tables of " + phrase.Some(3, silent) + " are not known; all others are in good shape."
	}
}
