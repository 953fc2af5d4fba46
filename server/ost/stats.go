package ost

import (
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
)

// ostStats is the figures of an OST, under obdfilter.<name>.
type ostStats struct {
	readBytes, writeBytes *stats.Counter
	pending               *stats.Gauge
	sentPages             *stats.Counter
	readTime, writeTime   *stats.Histogram
	syncs                 *stats.Counter
}

// newStats enters the counters; without a registry they count unseen.
func newStats(r *stats.Registry, name string) ostStats {
	if r == nil {
		r = stats.NewRegistry()
	}
	base := "obdfilter." + name + "."
	return ostStats{
		readBytes:  r.Counter(base+"read_bytes", "Bytes read."),
		writeBytes: r.Counter(base+"write_bytes", "Bytes written."),
		pending:    r.Gauge(base+"tot_pending", "Bytes of writes that were admitted and are not in their objects yet."),
		sentPages:  r.Counter(base+"read_bytes_uncopied", "Bytes of read_bytes that went from the host's page cache to the client without a copy."),
		readTime:   r.Histogram(base+"brw_stats.read", "Time of reads in the object layer."),
		writeTime:  r.Histogram(base+"brw_stats.write", "Time of writes in the object layer."),
		syncs:      r.Counter(base+"sync_count", "Syncs that clients asked for."),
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
	r.Func(base+"kbytestotal", "Size in KiB.", func() int64 { return int64(o.space.now().Total >> 10) })
	r.Func(base+"kbytesfree", "Free space in KiB.", func() int64 { return int64(o.space.now().Free >> 10) })
	r.Func(base+"kbytesavail", "Space for users in KiB.", func() int64 { return int64(o.space.now().Avail >> 10) })
	r.Func(base+"filestotal", "Inodes, used and free.", func() int64 { return int64(o.space.now().FreeInodes + o.limits.book.Count()) })
	r.Func(base+"filesfree", "Free inodes.", func() int64 { return int64(o.space.now().FreeInodes) })
	o.ofd.RegisterGauges(r, o.o.Name)
	o.limits.register(r, o.o.Name, o.countUsage)
	if o.o.SwitchAccounting {
		registerAccounting(r, base, &o.tunables)
	}
	o.registerOutdated(base)
	registerStream(r, base, &o.tunables)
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
