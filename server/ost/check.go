package ost

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// ProblemKind is what an OST's records say that cannot be. The texts never change.
type ProblemKind string

// Kinds of problems of an OST's own records. Beside each: what Repairer.Fix does.
const (
	// ProblemRecord: a record does not decode. It goes, and a group's is made anew from its objects.
	ProblemRecord ProblemKind = "bad-record"
	// ProblemUsage: what an id is charged is not the sum over the objects. It is set.
	ProblemUsage ProblemKind = "usage"
)

// Problem is one thing that is wrong. Two of the same Key are the same.
type Problem struct {
	Kind      ProblemKind
	Table     store.Table
	RecordKey string
	Detail    string
	// Settled is false for what may have changed while it was looked at.
	Settled bool
	want    ofd.Usage
	has     ofd.Usage // what is charged
}

// Key names the problem.
func (p *Problem) Key() string { return fmt.Sprintf("%s %d %q", p.Kind, p.Table, p.RecordKey) }

// Object is an object's record as a checker sees it.
type Object struct {
	ID     fid.ObjectID
	Owner  fid.FID
	Stripe uint32
	// Owned says that UID, GID and Project are known.
	Owned             bool
	UID, GID, Project uint32
	Size, Blocks      uint64
	// Adopted says that the record was made from the object's file, in the place of a lost one.
	Adopted bool
	// Outdated says that the object may have missed writes, because the OST was put back to an earlier state.
	Outdated bool
}

// Group is what an OST keeps of the objects of one metadata target.
type Group struct {
	Last, Fresh uint64
}

// State is what an OST's tables say as a whole.
type State struct {
	// Clean says that the last stop was clean: every record agrees with its file.
	Clean bool
	// Committed is the newest number on disk.
	Committed uint64
	Groups    map[uint32]Group
	Hot       uint64 // objects marked
	Objects   uint64 // records
	// Clients counts the mounts that may still have something to send again.
	Clients int
}

// TableObjects is the table of object records, for who reads a target's records over the wire.
const TableObjects = ofd.TableObjects

// DecodeObject reads an object's record.
func DecodeObject(k, v []byte) (Object, error) {
	summary, err := ofd.DecodeObject(k, v)
	return Object(summary), err
}

// DecodeGroup reads the record of a group.
func DecodeGroup(k, v []byte) (id uint32, g Group, err error) {
	id, record, err := ofd.DecodeGroup(k, v)
	return id, Group(record), err
}

// DecodeUsage reads what an id is charged: kind is uid, gid or project; blocks are of 512 bytes.
func DecodeUsage(k, v []byte) (kind string, id uint32, blocks, objects int64, err error) {
	key, usage, err := ofd.DecodeUsage(k, v)
	if err != nil {
		return "", 0, 0, 0, err
	}
	return idName(key[0]), key.ID().Num, usage.Blocks, usage.Objects, nil
}

// DecodeMeta reads the record of the whole: whether the last stop was clean, and the newest number on disk.
func DecodeMeta(_, v []byte) (clean bool, committed uint64, err error) {
	return ofd.DecodeMeta(v)
}

// DecodeFlushed reads the other record of the whole, if this is it: a time before which every change of an object is in the tables.
func DecodeFlushed(k, v []byte) (flushed time.Time, ok bool) {
	return ofd.DecodeFlushed(k, v)
}

// checkRun is one check of an OST's own records.
type checkRun struct {
	r      target.Records
	object func(Object)
	state  State
	sums   ofd.Totals
	found  []*Problem
}

func (c *checkRun) bad(t store.Table, k []byte, err error) {
	c.found = append(c.found, &Problem{Kind: ProblemRecord, Table: t, RecordKey: string(k), Detail: err.Error(), Settled: true})
}

// Check goes over the records of an OST: each object's is given to object, in the order of ids, and the usage counters are
// held against their sum. On a running target a counter that moves meanwhile is not settled. It keeps 100 bytes for each uid,
// gid and project, and each problem.
func Check(ctx context.Context, r target.Records, object func(Object)) (State, []*Problem, error) {
	c := &checkRun{r: r, object: object, state: State{Groups: map[uint32]Group{}}, sums: ofd.Totals{}}
	before, err := c.counters(ctx, true)
	if err == nil {
		err = r.Scan(ctx, ofd.TableObjects, nil, c.record)
	}
	var after ofd.Totals
	if err == nil {
		after, err = c.counters(ctx, false)
	}
	if err == nil {
		err = c.rest(ctx)
	}
	if err != nil {
		return State{}, nil, fmt.Errorf("ost: check: %w", err)
	}
	for k := range before {
		c.compare(k, before[k], after[k])
	}
	for k := range c.sums {
		if _, ok := before[k]; !ok {
			c.compare(k, ofd.Usage{}, after[k])
		}
	}
	return c.state, c.found, nil
}

// compare holds a counter, as it was before and after the records were read, against their sum.
func (c *checkRun) compare(k ofd.UsageKey, before, after ofd.Usage) {
	if sum := c.sums[k]; sum != before {
		c.found = append(c.found, &Problem{Kind: ProblemUsage, Table: ofd.TableUsage, RecordKey: string(k[:]), Settled: before == after, want: sum, has: before,
			Detail: fmt.Sprintf("%s %d is charged %v, its objects are %v", idName(k[0]), binary.BigEndian.Uint32(k[1:]), before, sum)})
	}
}

// idName names a kind of id.
func idName(kind byte) string {
	switch kind {
	case 'u':
		return "uid"
	case 'g':
		return "gid"
	}
	return "project"
}

func (c *checkRun) counters(ctx context.Context, report bool) (ofd.Totals, error) {
	all := ofd.Totals{}
	return all, c.r.Scan(ctx, ofd.TableUsage, nil, func(k, v []byte) bool {
		key, usage, err := ofd.DecodeUsage(k, v)
		if err == nil {
			all[key] = usage
		} else if report {
			c.bad(ofd.TableUsage, k, err)
		}
		return true
	})
}

func (c *checkRun) record(k, v []byte) bool {
	o, err := DecodeObject(k, v)
	if err != nil {
		c.bad(ofd.TableObjects, k, err)
		return true
	}
	c.state.Objects++
	c.sums.Add(ofd.Summary(o))
	if c.object != nil {
		c.object(o)
	}
	return true
}

// rest reads groups, marks and the record of the whole.
func (c *checkRun) rest(ctx context.Context) error {
	err := c.r.Scan(ctx, ofd.TableGroups, nil, func(k, v []byte) bool {
		id, g, err := DecodeGroup(k, v)
		if err != nil {
			c.bad(ofd.TableGroups, k, err)
			return true
		}
		c.state.Groups[id] = g
		return true
	})
	if err != nil {
		return err
	}
	err = c.r.Scan(ctx, ofd.TableMarks, nil, func(k, _ []byte) bool {
		if _, ok := ofd.ParseObjectKey(k); !ok {
			c.bad(ofd.TableMarks, k, fmt.Errorf("a mark with a key of %d bytes", len(k)))
			return true
		}
		c.state.Hot++
		return true
	})
	if err != nil {
		return err
	}
	c.state.Clean = true
	return c.r.Scan(ctx, ofd.TableMeta, nil, func(k, v []byte) bool {
		if string(k) != ofd.MetaKey {
			return true
		}
		var err error
		if c.state.Clean, c.state.Committed, err = DecodeMeta(k, v); err != nil {
			c.bad(ofd.TableMeta, k, err)
		}
		return true
	})
}

// Stat tells which objects of one group have a file, and its size and blocks: at i for ids[i].
func Stat(dev store.Objects, group uint32, ids []uint64, fn func(i int, there bool, size, blocks int64)) error {
	for i, id := range ids {
		h, err := dev.Open(fid.ObjectID{Group: group, ID: id})
		if errors.Is(err, store.ErrNotFound) {
			fn(i, false, 0, 0)
			continue
		}
		if err != nil {
			return fmt.Errorf("ost: object %d of group %d: %w", id, group, err)
		}
		size, blocks, err := h.Stat()
		if err = errors.Join(err, h.Close()); err != nil {
			return fmt.Errorf("ost: object %d of group %d: %w", id, group, err)
		}
		fn(i, true, size, blocks)
	}
	return nil
}

// Repairer mends the records and objects of an OST that does not run.
type Repairer struct {
	dev     store.Device
	offline *ofd.Offline
	ledger  *scrub.Ledger // nil until it is needed
}

// NewRepairer makes one for a device that was opened with Specs.
func NewRepairer(dev store.Device) *Repairer {
	return &Repairer{dev: dev, offline: ofd.NewOffline(dev, target.Publish)}
}

// Fix mends one problem of Check's and says what it did.
func (r *Repairer) Fix(ctx context.Context, p *Problem) (done string, err error) {
	key := []byte(p.RecordKey)
	switch {
	case p.Kind == ProblemUsage && p.want == ofd.Usage{}:
		return "counter removed", r.offline.RemoveKey(ctx, ofd.TableUsage, key)
	case p.Kind == ProblemUsage:
		return fmt.Sprintf("set to %v", p.want), r.offline.SetUsage(ctx, ofd.UsageKey(key), p.want)
	case p.Table == ofd.TableGroups && len(key) == 4:
		last, err := r.offline.ResetGroup(ctx, binary.BigEndian.Uint32(key))
		return fmt.Sprintf("made anew, last object %d", last), err
	case p.Table == ofd.TableMeta:
		return "made anew, as after a crash", r.offline.ResetMeta(ctx)
	}
	return "record removed", r.offline.RemoveKey(ctx, p.Table, key)
}

// SetObject makes the record of an object say what o says, and moves what is charged. Size and blocks, those of its file, count only for an
// object without a record: a file that differs from its record is damaged.
func (r *Repairer) SetObject(ctx context.Context, o Object) error {
	return r.offline.SetObject(ctx, ofd.Summary(o))
}

// Create makes an empty object. It is durable with the device's next flush.
func (r *Repairer) Create(id fid.ObjectID) error {
	if err := r.dev.Objects().Create([]fid.ObjectID{id}); err != nil {
		return fmt.Errorf("ost: repair: object %v: %w", id, err)
	}
	return nil
}

// Destroy removes an object: its file, its record, its mark, its checksums, and what it is charged.
func (r *Repairer) Destroy(ctx context.Context, id fid.ObjectID) error {
	return r.offline.Destroy(ctx, id)
}

// SetLast moves the last id of a group up to last.
func (r *Repairer) SetLast(ctx context.Context, group uint32, last uint64) error {
	return r.offline.RaiseLast(ctx, group, last)
}
