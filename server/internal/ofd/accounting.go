package ofd

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// Accounts is told what ids use as that changes, ahead of the tables, which follow with the commits. It is called with an
// object's mutex held, by many goroutines. It must not wait, nor call the OFD.
type Accounts interface {
	// Load says what an id uses at the start, before any other call.
	Load(id quota.ID, bytes, objects int64)
	// Charge adds to what the three ids of w use. Negative numbers subtract.
	Charge(w quota.Owner, bytes, objects int64)
	// Move takes what one object uses from one owner to another.
	Move(from, to quota.Owner, bytes int64)
}

// Accounting charges objects to their owners.
type Accounting struct {
	tables   *tables
	accounts Accounts
	off      *atomic.Bool
	log      *slog.Logger
}

// Load gives the stored usage to Options.Accounts. If that is damaged it is counted anew.
// Precondition: Recovery.Run has succeeded, and nothing is served yet.
func (a *Accounting) Load() error {
	totals := Totals{}
	damaged := false
	err := store.ScanReadable(a.tables.dev, env.New(), store.Range{Table: TableUsage}, func(k, v []byte) bool {
		key, usage, err := DecodeUsage(k, v)
		if err != nil {
			damaged = true
			return false
		}
		totals[key] = usage
		return true
	}, func(*store.Damage) bool {
		damaged = true
		return false
	})
	if err == nil && damaged {
		a.log.Warn("usage records are damaged: they are counted anew from the objects' records")
		totals, err = a.recount()
	}
	if err != nil {
		return err
	}
	for key, usage := range totals {
		a.accounts.Load(key.ID(), usage.Bytes(), usage.Objects)
	}
	return nil
}

// recount replaces TableUsage with the totals of the records that can be read, and returns those.
func (a *Accounting) recount() (Totals, error) {
	dev := a.tables.dev
	e := env.New()
	totals := Totals{}
	err := store.ScanReadable(dev, e, store.Range{Table: TableObjects}, func(k, v []byte) bool {
		if object, err := DecodeObject(k, v); err == nil {
			totals.Add(object)
		}
		return true
	}, skipDamage)
	if err != nil {
		return nil, err
	}
	tx := dev.Begin(env.New())
	remove := func(k, _ []byte) bool {
		if len(k) > 0 {
			tx.Delete(TableUsage, slices.Clone(k))
		}
		return true
	}
	removeDamaged := func(d *store.Damage) bool { return remove(d.From, nil) }
	if err := store.ScanReadable(dev, e, store.Range{Table: TableUsage}, remove, removeDamaged); err != nil {
		return nil, err
	}
	for key, usage := range totals {
		tx.Put(TableUsage, key[:], usage.append(nil))
	}
	if tx.Empty() {
		return nil, nil
	}
	_, err = a.tables.publish(tx)
	return totals, err
}

// Correct publishes an addition to one stored counter. It does not tell Options.Accounts.
func (a *Accounting) Correct(key UsageKey, by Usage) error {
	tx := a.tables.dev.Begin(env.New())
	tx.Delta(TableUsage, key[:], by.append(nil))
	_, err := a.tables.publish(tx)
	return err
}

// recountLocked sets an object's blocks from its file's, right after a change, and charges the difference.
// Precondition: ob.mu has been held since before the stat.
func (a *Accounting) recountLocked(ob *Object, fileSize, hostBlocks int64) {
	before := ob.blocks
	ob.blocks = ob.blocksFor(hostBlocks, fileSize, uint64(fileSize))
	if ob.blocks != before && ob.rec.owned {
		a.accounts.Charge(ob.rec.ids(), (int64(ob.blocks)-int64(before))*SectorBytes, 0)
	}
}

// adoptLocked gives an object the owner that its first writer names. Later only the MDT changes that.
func (a *Accounting) adoptLocked(ob *Object, owner Owner) {
	ob.rec.adoptFile(owner)
	if !ob.rec.owned {
		a.transferLocked(ob, owner.IDs)
	}
}

// transferLocked gives an object to other ids, and moves its charge.
func (a *Accounting) transferLocked(ob *Object, to quota.Owner) {
	r := &ob.rec
	size := int64(ob.blocks) * SectorBytes
	switch {
	case !r.owned && a.off.Load():
	case !r.owned:
		a.accounts.Charge(to, size, 1)
		r.owned = true
	case r.ids() != to:
		a.accounts.Move(r.ids(), to, size)
	}
	r.setIDs(to)
}

// refundLocked takes back the charge for an object that is being destroyed.
func (a *Accounting) refundLocked(ob *Object) {
	if ob.rec.owned {
		a.accounts.Charge(ob.rec.ids(), -int64(ob.blocks)*SectorBytes, -1)
	}
}

// UsageKey is a key of TableUsage: the kind of id ('u', 'g' or 'p'), and the id (4 bytes, big-endian).
type UsageKey [5]byte

// usageKeys are the counters that an owner's objects are charged to.
func usageKeys(owner quota.Owner) (keys [3]UsageKey) {
	for i, id := range [...]uint32{owner.UID, owner.GID, owner.Project} {
		keys[i][0] = "ugp"[i]
		binary.BigEndian.PutUint32(keys[i][1:], id)
	}
	return keys
}

// ID is the user, group or project that the key stands for.
func (k UsageKey) ID() quota.ID {
	id := quota.ID{Kind: quota.User, Num: binary.BigEndian.Uint32(k[1:])}
	switch k[0] {
	case 'g':
		id.Kind = quota.Group
	case 'p':
		id.Kind = quota.Project
	}
	return id
}

// Usage is a value of TableUsage: Blocks (8 bytes) and Objects (8), both signed and big-endian. A delta has the same form,
// and is added.
type Usage struct{ Blocks, Objects int64 }

const usageSize = 16

// Bytes is the space that is charged.
func (u Usage) Bytes() int64 { return u.Blocks * SectorBytes }

func (u Usage) String() string { return fmt.Sprintf("%d blocks in %d objects", u.Blocks, u.Objects) }

func (u Usage) plus(other Usage) Usage {
	return Usage{Blocks: u.Blocks + other.Blocks, Objects: u.Objects + other.Objects}
}

func (u Usage) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(u.Blocks))
	return binary.BigEndian.AppendUint64(b, uint64(u.Objects))
}

// parseUsage takes missing bytes for zeros.
func parseUsage(v []byte) Usage {
	return Usage{Blocks: int64(uint64At(v, 0)), Objects: int64(uint64At(v, 8))}
}

// DecodeUsage reads a record of TableUsage.
func DecodeUsage(k, v []byte) (UsageKey, Usage, error) {
	if len(k) != len(UsageKey{}) || len(v) != usageSize || strings.IndexByte("ugp", k[0]) < 0 {
		return UsageKey{}, Usage{}, fmt.Errorf("usage of %d and %d bytes", len(k), len(v))
	}
	return UsageKey(k), parseUsage(v), nil
}

// addUsage adds to tx a delta for each of the three ids of c.
func addUsage(tx *store.Tx, e *env.Env, c *charge, blocks, objects int64) {
	delta := Usage{Blocks: blocks, Objects: objects}
	if !c.owned || delta == (Usage{}) {
		return
	}
	v := delta.append(e.Alloc(usageSize)[:0])
	for _, key := range usageKeys(c.ids()) {
		tx.Delta(TableUsage, e.Copy(key[:]), v)
	}
}

// Totals is what each id is charged.
type Totals map[UsageKey]Usage

// Add charges an object to its owner, if it has one.
func (t Totals) Add(object Summary) {
	if !object.Owned {
		return
	}
	for _, key := range usageKeys(quota.Owner{UID: object.UID, GID: object.GID, Project: object.Project}) {
		t[key] = t[key].plus(Usage{Blocks: int64(object.Blocks), Objects: 1})
	}
}

// sumMerger adds usage values. A counter that becomes all zero is removed.
type sumMerger struct{}

func (sumMerger) Combine(dst, a, b []byte) []byte {
	return parseUsage(a).plus(parseUsage(b)).append(dst)
}

func (sumMerger) Apply(dst, base, delta []byte) []byte {
	sum := parseUsage(base).plus(parseUsage(delta))
	if sum == (Usage{}) {
		return dst
	}
	return sum.append(dst)
}
