package bench

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/strakefs/strake/fs/wire"
)

// scaleReport is the outcome of `strake bench scale`, as --json prints it.
type scaleReport struct {
	Experiment string       `json:"experiment"`
	Machine    machine      `json:"machine"`
	OSS        int          `json:"oss"`
	Levels     []scaleLevel `json:"levels"`
	Units      unitCosts    `json:"memory"`
	Paper      []demand     `json:"on_paper"`   // the tightest first
	FillHours  float64      `json:"fill_hours"` // for paperFiles, at the last level's rate
	FirstWall  string       `json:"first_wall"`
}

// scaleLevel is what was found with one number of clients. Memory is resident; per client is what has come since there was none.
type scaleLevel struct {
	Clients           int            `json:"clients"`
	JoinsPerSecond    float64        `json:"joins_per_second"`
	Operations        []scaleFigures `json:"operations"` // create first
	MDSBytes          int64          `json:"mds_bytes"`
	MDSBytesPerClient int64          `json:"mds_bytes_per_client"`
	OSSBytes          int64          `json:"oss_bytes"` // of all
	OSSBytesPerClient int64          `json:"oss_bytes_per_client"`
	Evictions         int64          `json:"evictions"` // so far
}

// scaleFigures are those of one operation; times are in microseconds.
type scaleFigures struct {
	Operation string  `json:"operation"`
	Count     int     `json:"count"`
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_us"`
	P90       float64 `json:"p90_us"`
	P99       float64 `json:"p99_us"`
	Max       float64 `json:"max_us"`
	CPU       float64 `json:"server_cpu_us"`
}

// The system on paper: one OST to an OSS, and as many clients as were measured last.
const (
	paperOSTs           = 10_000
	paperFiles          = 1e9
	paperLocksPerClient = 1000
)

// demand is one thing that the system on paper needs, beside what this program has of it on this machine.
type demand struct {
	What string  `json:"what"`
	Need float64 `json:"need"`
	Have float64 `json:"have"`
	// Fixed says that neither a larger machine nor a parameter gives more.
	Fixed bool `json:"fixed"`
}

// extrapolate does the sums for servers with so much memory and so many connections. The first wall is the fixed bound that is exceeded most.
func (r *scaleReport) extrapolate(memoryBytes, connections float64) {
	const gib = 1 << 30
	last, u := r.Levels[len(r.Levels)-1], r.Units
	clients, database := float64(last.Clients), paperFiles*u.InodeDatabaseBytes/gib
	// A mount has two connections to the MDS and two to each OST; an OSS is taken to cost the MDS what a client does.
	r.Paper = []demand{
		{"targets in the MGS's configuration", paperOSTs + 1, wire.TargetIndexMax + 1, true},
		{"GiB of the MDT's database", database, float64(u.DatabaseMaxBytes) / gib, true},
		{"GiB of the MDS to cache every inode", database, memoryBytes / gib, false},
		{"GiB of the MDS for clients and OSS", (clients + paperOSTs) * float64(last.MDSBytesPerClient) / gib, memoryBytes / gib, false},
		{"GiB of an OSS for clients", 2 * clients * float64(last.OSSBytesPerClient) / gib, memoryBytes / gib, false},
		{"GiB of the MDS for locks", clients * paperLocksPerClient * u.LockHeapBytes / gib, cmp.Or(float64(u.LockLimitMiB<<20), memoryBytes) / gib, false},
		{"connections to the MDS", 2 * (clients + paperOSTs), connections, false},
		{"connections to an OSS", 2 * clients, connections, false},
	}
	slices.SortStableFunc(r.Paper, func(a, b demand) int { return cmp.Compare(b.Need/b.Have, a.Need/a.Have) })
	wall := r.Paper[slices.IndexFunc(r.Paper, func(d demand) bool { return d.Fixed })]
	r.FirstWall = fmt.Sprintf("%.0f %s, reached at %.0f %% of that size", wall.Have, wall.What, 100*wall.Have/wall.Need)
	r.FillHours = paperFiles / last.Operations[0].PerSecond / 3600
}

// String is the tables.
func (r scaleReport) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v\n1 MDS, %d OSS and all clients on this machine; each client has one request under way\n\n", r.Machine, r.OSS)
	fmt.Fprintln(&b, "operation  clients     ops/s    p50 ms    p90 ms    p99 ms    max ms  servers' CPU us/op")
	for i := range r.Levels[0].Operations {
		for _, l := range r.Levels {
			f := l.Operations[i]
			fmt.Fprintf(&b, "%-9s %8d %9.0f %9.2f %9.2f %9.2f %9.2f %19.1f\n", f.Operation, l.Clients, f.PerSecond, f.P50/1e3, f.P90/1e3, f.P99/1e3, f.Max/1e3, f.CPU)
		}
	}
	fmt.Fprintln(&b, "\nclients  joins/s  MDS MiB  KiB/client  all OSS MiB  KiB/client  evictions")
	for _, l := range r.Levels {
		fmt.Fprintf(&b, "%7d %8.0f %8d %11d %12d %11d %10d\n", l.Clients, l.JoinsPerSecond, l.MDSBytes>>20, l.MDSBytesPerClient>>10,
			l.OSSBytes>>20, l.OSSBytesPerClient>>10, l.Evictions)
	}
	fmt.Fprintf(&b, "\n%v\n\nOn paper: %d OSTs, 10^9 empty files, %d clients with %d locks each, servers like this machine\n%-38s %9s %9s\n",
		r.Units, paperOSTs, r.Levels[len(r.Levels)-1].Clients, paperLocksPerClient, "", "needed", "there")
	for _, d := range r.Paper {
		outcome := "fits"
		if d.Need > d.Have && d.Fixed {
			outcome = "a wall: fixed in the program"
		} else if d.Need > d.Have {
			outcome = "needs a larger machine or setting"
		}
		fmt.Fprintf(&b, "%-38s %9.1f %9.1f  %s\n", d.What, d.Need, d.Have, outcome)
	}
	fmt.Fprintf(&b, "creating the files takes %.1f hours if the last rate holds\nfirst wall: %s\n", r.FillHours, r.FirstWall)
	return b.String()
}
