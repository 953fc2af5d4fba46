package ost

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// This file repairs what concerns the bytes of a stopped OST's objects.

// offlineName is the name of an OST that a tool has opened.
const offlineName = "OST"

// offline is an OST that serves nobody and never commits by itself.
func (r *Repairer) offline() (*OST, error) {
	o, err := open(Options{Name: offlineName, Device: r.dev})
	if err != nil {
		return nil, fmt.Errorf("ost: repair: %w", err)
	}
	return o, nil
}

// Rebuild makes the tables anew where records were lost, from the object files if need be, and waits until they are on disk. An object that has
// lost its record or checksums keeps its bytes, unverified until a scrub has read them. Call it after boltdev.Salvage and before ForgetDamage:
// afterwards a lost record of checksums would look like a hole, and the bytes there like damage. It may be repeated.
func (r *Repairer) Rebuild(ctx context.Context) error {
	o, err := r.offline()
	if err != nil {
		return err
	}
	var last lastRun
	if err = o.unsumDamaged(ctx); err == nil {
		last, err = o.recover(ctx, true)
	}
	if err == nil {
		_, err = o.recountUsage()
	}
	var n store.Transno
	if err == nil {
		n, err = o.saveStart(last.clean)
	}
	if err == nil {
		err = r.dev.WaitCommitted(ctx, n)
	}
	if err != nil {
		return fmt.Errorf("ost: rebuilding the tables: %w", err)
	}
	return nil
}

// unsumDamaged notes of each object that may have lost records of checksums that an absent one is no hole.
func (o *OST) unsumDamaged(ctx context.Context) error {
	e := env.New()
	var lost []*store.Damage
	err := store.ScanReadable(o.o.Device, e, store.Range{Table: tableSums}, func(_, _ []byte) bool { return ctx.Err() == nil }, func(d *store.Damage) bool {
		lost = append(lost, d)
		return true
	})
	for _, d := range lost {
		id, _ := fid.ObjectFromKey(append(bytes.Clone(d.From), make([]byte, fid.ObjectKeySize)...)[:fid.ObjectKeySize])
		for ; err == nil; id.ID++ {
			var more bool
			if id, more, err = o.firstObject(tableObjects, id, false); !more || d.To != nil && bytes.Compare(id.AppendKey(nil), d.To) >= 0 {
				break
			}
			err = cmp.Or(err, o.unsum(e, id))
			if id.ID == math.MaxUint64 {
				break
			}
		}
	}
	return cmp.Or(err, ctx.Err())
}

func (o *OST) unsum(e *env.Env, id fid.ObjectID) error {
	e.Reset()
	ob := &object{id: id}
	if err := o.loadRecordLocked(e, ob); err != nil || !ob.recorded {
		return err
	}
	ob.rec.summed = false
	tx := o.o.Device.Begin(e)
	ob.saveLocked(tx, e)
	tx.Put(tableUnsummed, objectKey(e, id), hotValue)
	_, err := target.Publish(o.o.Device, tx)
	return err
}

// List enters damage that CheckData has found into the OST's list of damaged files.
func (r *Repairer) List(d Damage) (done string, err error) {
	if r.ledger == nil {
		o, err := r.offline()
		if err != nil {
			return "", err
		}
		r.ledger = o.ledger
	}
	kind := scrub.KindChecksum
	if d.Kind != ProblemDamagedData {
		kind = lossKind(d.Kind == ProblemMissingObject)
	}
	r.ledger.Report(scrub.Entry{Key: scrub.Key{Kind: kind, File: d.Owner, Object: d.ID}, Offset: d.Offset, Detail: d.Detail})
	return "listed for 'lfs find --damaged'; the bytes give EIO until they are overwritten", nil
}

// Remake makes the file of an object that has none, and says what it did. The bytes that the object had stay lost. x.Size counts only if the
// object has no record either.
func (r *Repairer) Remake(ctx context.Context, x Object) (done string, err error) {
	o, err := r.offline()
	if err != nil {
		return "", err
	}
	defer o.cache.close()
	if done, err = o.remakeFile(ctx, env.New(), x); errors.Is(err, errPassed) {
		return "gone meanwhile", nil
	}
	return done, err
}

// Cut cuts an object's file to the size in its record. If the object has no checksums yet, its record takes the size of the file instead.
// Precondition: the last stop was clean, and the file is longer.
func (r *Repairer) Cut(id fid.ObjectID) (done string, err error) {
	ob, err := r.load(id)
	if err != nil || !ob.recorded {
		return "", fmt.Errorf("ost: repair: object %v: %w", id, cmp.Or(err, store.ErrNotFound))
	}
	done = fmt.Sprintf("cut to its %d bytes", ob.rec.size)
	h, err := r.dev.Objects().Open(id)
	if err == nil {
		var has, host int64
		switch has, host, err = h.Stat(); {
		case err != nil || uint64(has) <= ob.rec.size:
		case ob.rec.summed || storedDigest(h).size == ob.rec.size && ob.rec.size > 0:
			err = h.Truncate(int64(ob.rec.size))
		default:
			done = fmt.Sprintf("set to the %d bytes of its file", has)
			ob.rec.size, ob.rec.host, ob.rec.blocks = uint64(has), uint64(host), blocksOf(host, has, ob.rec.ahead)
			tx := r.dev.Begin(r.e)
			ob.saveLocked(tx, r.e)
			_, err = target.Publish(r.dev, tx)
		}
		err = errors.Join(err, h.Close())
	}
	if err != nil {
		return "", fmt.Errorf("ost: repair: object %v: %w", id, err)
	}
	return done, nil
}
