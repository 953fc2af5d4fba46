package ost

import (
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
)

// ostStats is the figures of an OST, under obdfilter.<name>.
type ostStats struct {
	readBytes, writeBytes                *stats.Counter
	pending                              *stats.Gauge
	sentPages                            *stats.Counter
	readTime, writeTime                  *stats.Histogram
	commits                              *stats.Histogram
	created, destroyed                   *stats.Counter
	syncs                                *stats.Counter
	heated, rescanned                    *stats.Counter
	checksumErrors, unverified, resummed *stats.Counter
}

// newStats enters the counters; without a registry they count unseen.
func newStats(r *stats.Registry, name string) ostStats {
	if r == nil {
		r = stats.NewRegistry()
	}
	base := "obdfilter." + name + "."
	return ostStats{
		readBytes:      r.Counter(base+"read_bytes", "Bytes read."),
		writeBytes:     r.Counter(base+"write_bytes", "Bytes written."),
		pending:        r.Gauge(base+"tot_pending", "Bytes of writes that were admitted and are not in their objects yet."),
		sentPages:      r.Counter(base+"read_bytes_uncopied", "Bytes of read_bytes that went from the host's page cache to the client without a copy."),
		readTime:       r.Histogram(base+"brw_stats.read", "Time of reads in the object layer."),
		writeTime:      r.Histogram(base+"brw_stats.write", "Time of writes in the object layer."),
		commits:        r.Histogram(base+"commit_time", "Time of commits, the host's flush included."),
		created:        r.Counter(base+"objects_created", "Objects made ahead."),
		destroyed:      r.Counter(base+"objects_destroyed", "Objects destroyed."),
		syncs:          r.Counter(base+"sync_count", "Syncs that clients asked for."),
		heated:         r.Counter(base+"hot_marks", "Objects marked hot before a write."),
		rescanned:      r.Counter(base+"rescanned", "Records put right after a crash."),
		checksumErrors: r.Counter(base+"checksum_errors", "Reads of requests and of the scrub that met damaged or missing bytes."),
		unverified:     r.Counter(base+"unverified_blocks", "Blocks of 4 KiB that were read without a checksum."),
		resummed:       r.Counter(base+"resummed_blocks", "Blocks of 4 KiB that were being written at a crash and got a new checksum at the start."),
	}
}

// register enters what is measured when it is read.
func (o *OST) register() {
	r := o.o.Stats
	if r == nil {
		return
	}
	base := "obdfilter." + o.o.Name + "."
	r.Func(base+"tot_granted", "Bytes promised to clients.", func() int64 { n, _ := o.space.sums(); return n })
	r.Func(base+"tot_dirty", "Bytes that clients hold dirty, as they told.", func() int64 { _, n := o.space.sums(); return n })
	r.Func(base+"uncommitted_bytes", "Bytes written since the last commit began.", o.dirty.Load)
	r.Func(base+"last_committed", "Newest change on disk with all before it.", func() int64 { return int64(o.committed.Load()) })
	r.Func(base+"kbytestotal", "Size in KiB.", func() int64 { return int64(o.space.now().Total >> 10) })
	r.Func(base+"kbytesfree", "Free space in KiB.", func() int64 { return int64(o.space.now().Free >> 10) })
	r.Func(base+"kbytesavail", "Space for users in KiB.", func() int64 { return int64(o.space.now().Avail >> 10) })
	r.Func(base+"filestotal", "Inodes, used and free.", func() int64 { return int64(o.space.now().FreeInodes + o.limits.book.Count()) })
	r.Func(base+"filesfree", "Free inodes.", func() int64 { return int64(o.space.now().FreeInodes) })
	r.Table("obdfilter."+o.o.Name, "The object cache.", o.cache.tableStats)
	r.Func(base+"idle_handles", "Objects that nobody uses with a file kept open.", o.cache.handles)
	o.registerLimits()
	o.registerOutdated(base)
	o.registerStream(base)
	r.Text(base+"state", "serving, full, outdated, unconfirmed or stopped.", o.State)
	r.Param(base+"degraded", "1: new files avoid the OST while others have room, as during the rebuild of a RAID.", func() string {
		if o.degraded.Load() {
			return "1"
		}
		return "0"
	}, func(text string) error {
		on, err := rpc.ParseSwitch(text)
		if err == nil {
			o.degraded.Store(on)
		}
		return err
	})
}
