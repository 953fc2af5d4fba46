package ost

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// registerLimits enters the parameters of quota.
func (o *OST) registerLimits() {
	t := quota.Target{Name: o.o.Name, Book: o.limits.book, Enabled: o.limits.slave.Enabled(), Unit: 1024, Limit: o.limits.slave.Share, Count: o.countUsage,
		Info: func() string {
			o.limits.mu.Lock()
			defer o.limits.mu.Unlock()
			return fmt.Sprintf("conn to master: %s", map[bool]string{true: "setup", false: "not setup yet"}[o.limits.master != nil])
		}}
	t.Register(o.o.Stats)
	if o.o.Stats == nil {
		return
	}
	o.registerAccounting()
	o.o.Stats.Param("osd-strake."+o.o.Name+".quota_slave.timeout", "Seconds that the quota master has to answer.",
		func() string { return strconv.Itoa(int(o.limits.slave.AskLimit().Seconds())) }, func(text string) error {
			n, err := strconv.Atoi(text)
			if err != nil || n < 1 || n > 3600 {
				return fmt.Errorf("%q is no number of seconds from 1 to 3600", text)
			}
			o.limits.slave.SetAskLimit(time.Duration(n) * time.Second)
			return nil
		})
}

// registerAccounting lets a benchmark turn accounting off, where the process was started for that. What has no owner then gets one, and is
// charged, with its first change after accounting is on again: the books are right at any time, but for files that nobody has changed since.
func (o *OST) registerAccounting() {
	if !o.o.SwitchAccounting {
		return
	}
	o.o.Stats.Param("obdfilter."+o.o.Name+".quota_accounting", "on or off: whether new objects are charged to anybody, for benchmarks.",
		func() string { return map[bool]string{false: "on", true: "off"}[o.limits.unowned.Load()] }, func(text string) error {
			if text != "on" && text != "off" {
				return fmt.Errorf("%q is not on or off", text)
			}
			o.limits.unowned.Store(text == "off")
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
		key := []byte(p.RecordKey)
		id := quota.ID{Kind: kinds[key[0]], Num: binary.BigEndian.Uint32(key[1:])}
		if d := (quota.Drift{ID: id, What: "bytes", Charged: p.has.blocks * sectorBytes, Found: p.want.blocks * sectorBytes}); d.Charged != d.Found {
			drift = append(drift, d)
		}
		if d := (quota.Drift{ID: id, What: "objects", Charged: p.has.objects, Found: p.want.objects}); d.Charged != d.Found {
			drift = append(drift, d)
		}
		if mend {
			if err := o.correct(key, id, usage{p.want.blocks - p.has.blocks, p.want.objects - p.has.objects}); err != nil {
				return drift, err
			}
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

// correct moves one counter.
func (o *OST) correct(key []byte, id quota.ID, by usage) error {
	e := env.New()
	tx := o.o.Device.Begin(e)
	d := binary.BigEndian.AppendUint64(nil, uint64(by.blocks))
	tx.Delta(tableUsage, key, binary.BigEndian.AppendUint64(d, uint64(by.objects)))
	if _, err := target.Publish(o.o.Device, tx); err != nil {
		return err
	}
	o.limits.book.Load(id, by.blocks*sectorBytes, by.objects)
	return nil
}
