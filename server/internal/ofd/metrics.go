package ofd

import "github.com/strakefs/strake/fs/stats"

// metrics are the OFD's, under obdfilter.<name>.
type metrics struct {
	commits            *stats.Histogram
	created, destroyed *stats.Counter
	marks, rescanned   *stats.Counter
	checksumErrors     *stats.Counter
	unverified         *stats.Counter
	recomputed         *stats.Counter
}

// newMetrics registers the counters. Without a registry they count unseen.
func newMetrics(r *stats.Registry, name string) *metrics {
	if r == nil {
		r = stats.NewRegistry()
	}
	base := "obdfilter." + name + "."
	return &metrics{
		commits:    r.Histogram(base+"commit_time", "Time of commits, the host's flush included."),
		created:    r.Counter(base+"objects_created", "Objects made ahead."),
		destroyed:  r.Counter(base+"objects_destroyed", "Objects destroyed."),
		marks:      r.Counter(base+"hot_marks", "Objects marked hot before a write."),
		rescanned:  r.Counter(base+"rescanned", "Records put right after a crash."),
		unverified: r.Counter(base+"unverified_blocks", "Blocks of 4 KiB that were read without a checksum."),
		checksumErrors: r.Counter(base+"checksum_errors",
			"Reads of requests and of the scrub that met damaged or missing bytes."),
		recomputed: r.Counter(base+"resummed_blocks",
			"Blocks of 4 KiB that were being written at a crash and got a new checksum at the start."),
	}
}

// RegisterGauges registers the metrics that are measured when they are read. name is the target's.
func (d *OFD) RegisterGauges(r *stats.Registry, name string) {
	base := "obdfilter." + name
	committed := func() int64 { return int64(d.Transnos.Committed()) }
	r.Func(base+".uncommitted_bytes", "Bytes written since the last commit began.", d.Committer.written.Load)
	r.Func(base+".last_committed", "Newest change on disk with all before it.", committed)
	r.Table(base, "The object cache.", d.Cache.tableStats)
	r.Func(base+".idle_handles", "Objects that nobody uses with a file kept open.", d.Cache.handles)
}
