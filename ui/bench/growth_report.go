package bench

import (
	"fmt"
	"strings"
)

// growthReport is the outcome of `strake bench growth`, as --json prints it. Of each pair the small side comes first.
type growthReport struct {
	Experiment  string          `json:"experiment"`
	Machine     machine         `json:"machine"`
	Own         bool            `json:"own"`
	Rows        []growthRow     `json:"rows"`
	FolderFiles int             `json:"folder_files"` // in the large folder after the last slice
	MDS         [2]growthMemory `json:"mds"`
	Units       unitCosts       `json:"memory"`
}

// growthMemory is what an MDS takes once it is filled.
type growthMemory struct {
	Files         int   `json:"files"`
	HeapBytes     int64 `json:"heap_bytes"`
	DatabaseBytes int64 `json:"database_bytes"`
}

// growthRow is one workload at two sizes.
type growthRow struct {
	Workload string       `json:"workload"`
	Files    [2]int       `json:"files"`
	Rates    [2][]float64 `json:"rounds"`        // files per second, of each slice
	CPU      [2][]float64 `json:"server_cpu_us"` // per file, of each slice
	Ratio    interval     `json:"ratio"`
	Bar      float64      `json:"bar"`
	Holds    bool         `json:"holds"`
}

// judge takes the ratio.
func (r *growthRow) judge() {
	r.Ratio = medianRatio(r.Rates[1], r.Rates[0], 1)
	r.Holds = r.Ratio.meets(r.Bar)
}

// String is the table.
func (r growthReport) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v\n%-7s %6s %19s %17s %15s  %-23s %s\n", r.Machine, "", "slices", "files: few, many", "files/s", "servers' CPU us", "many/few (95 % limits)", "bar")
	for _, row := range r.Rows {
		fmt.Fprintf(&b, "%-7s %6d %9d %9d %8.0f %8.0f %7.1f %7.1f  %v  %.1f %s\n", row.Workload, len(row.Rates[0]), row.Files[0], row.Files[1],
			median(row.Rates[0]), median(row.Rates[1]), median(row.CPU[0]), median(row.CPU[1]), row.Ratio, row.Bar, holdsText(row.Holds))
	}
	maker := "another client"
	if r.Own {
		maker = "the mount itself"
	}
	fmt.Fprintf(&b, "creates went into folders made by %s; the large one had %d files at the end\n", maker, r.FolderFiles)
	fmt.Fprintln(&b, "stat ran with statahead_max=0 on both sides, so that the MDS answered each")
	fmt.Fprintln(&b, "du and find ran with a client's cache that neither walk fits in; the databases were kept in memory")
	for _, m := range r.MDS {
		fmt.Fprintf(&b, "MDS with %d files: %.1f MiB of heap, %.1f MiB of database\n", m.Files, float64(m.HeapBytes)/(1<<20), float64(m.DatabaseBytes)/(1<<20))
	}
	fmt.Fprintln(&b, r.Units)
	return b.String()
}
