package ost

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// register enters the parameters of quota. count is OST.countUsage.
func (l *limits) register(r *stats.Registry, name string, count func(mend bool) ([]quota.Drift, error)) {
	t := quota.Target{Name: name, Book: l.book, Enabled: l.slave.Enabled(), Unit: 1024, Limit: l.slave.Share, Count: count,
		Info: func() string {
			l.mu.Lock()
			defer l.mu.Unlock()
			return fmt.Sprintf("conn to master: %s", map[bool]string{true: "setup", false: "not setup yet"}[l.master != nil])
		}}
	t.Register(r)
	r.Param("osd-strake."+name+".quota_slave.timeout", "Seconds that the quota master has to answer.",
		func() string { return strconv.Itoa(int(l.slave.AskLimit().Seconds())) }, func(text string) error {
			n, err := strconv.Atoi(text)
			if err != nil || n < 1 || n > 3600 {
				return fmt.Errorf("%q is no number of seconds from 1 to 3600", text)
			}
			l.slave.SetAskLimit(time.Duration(n) * time.Second)
			return nil
		})
}

// registerAccounting lets a benchmark turn accounting off, where the process was started for that. What has no owner then gets one, and is
// charged, with its first change after accounting is on again: the books are right at any time, but for files that nobody has changed since.
func registerAccounting(r *stats.Registry, base string, t *ofd.Tunables) {
	r.Param(base+"quota_accounting", "on or off: whether new objects are charged to anybody, for benchmarks.",
		func() string { return map[bool]string{false: "on", true: "off"}[t.AccountingOff.Load()] }, func(text string) error {
			if text != "on" && text != "off" {
				return fmt.Errorf("%q is not on or off", text)
			}
			t.AccountingOff.Store(text == "off")
			return nil
		})
}

// snapshotRecords are a snapshot's tables as the check reads them.
type snapshotRecords struct{ store.View }

// Scan implements target.Records.
func (r snapshotRecords) Scan(ctx context.Context, t store.Table, from []byte, fn func(k, v []byte) bool) error {
	n := 0
	err := r.View.Scan(t, from, func(k, v []byte) bool {
		n++
		return fn(k, v) && (n%1024 != 0 || ctx.Err() == nil)
	})
	return cmp.Or(err, ctx.Err())
}

// Get implements target.Records.
func (r snapshotRecords) Get(_ context.Context, t store.Table, key []byte) (value []byte, err error) {
	found := false
	err = r.View.Scan(t, key, func(k, v []byte) bool {
		if found = bytes.Equal(k, key); found {
			value = bytes.Clone(v)
		}
		return false
	})
	if err == nil && !found {
		err = store.ErrNotFound
	}
	return value, err
}

// countUsage sums up the objects' records as one commit has left them, and tells where the counters of the same commit differ. With mend
// the counters, and what is known of usage in memory, move by the difference, which is on disk when it returns: the next count sees it.
func (o *OST) countUsage(mend bool) ([]quota.Drift, error) {
	o.counting <- struct{}{}
	defer func() { <-o.counting }()
	var found []*Problem
	err := o.o.Device.Snapshot(func(v store.View) error {
		_, all, err := Check(o.ctx, snapshotRecords{v}, nil)
		found = all
		return err
	})
	if err != nil {
		return nil, err
	}
	var drift []quota.Drift
	for _, p := range found {
		if p.Kind != ProblemUsage {
			continue
		}
		key := ofd.UsageKey([]byte(p.RecordKey))
		id := key.ID()
		if d := (quota.Drift{ID: id, What: "bytes", Charged: p.has.Bytes(), Found: p.want.Bytes()}); d.Charged != d.Found {
			drift = append(drift, d)
		}
		if d := (quota.Drift{ID: id, What: "objects", Charged: p.has.Objects, Found: p.want.Objects}); d.Charged != d.Found {
			drift = append(drift, d)
		}
		if mend {
			by := ofd.Usage{Blocks: p.want.Blocks - p.has.Blocks, Objects: p.want.Objects - p.has.Objects}
			if err := o.ofd.Accounting.Correct(key, by); err != nil {
				return drift, err
			}
			o.limits.book.Load(id, by.Bytes(), by.Objects)
		}
	}
	slices.SortFunc(drift, func(a, b quota.Drift) int {
		return cmp.Or(cmp.Compare(a.ID.Kind, b.ID.Kind), cmp.Compare(a.ID.Num, b.ID.Num), cmp.Compare(a.What, b.What))
	})
	if !mend || len(drift) == 0 {
		return drift, nil
	}
	return drift, o.o.Device.WaitCommitted(o.ctx, o.o.Device.Last())
}
