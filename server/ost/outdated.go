package ost

import (
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/target"
)

// This file is about objects that may have missed writes because the OST was put back to an earlier state, and that have no current copy.
// They keep their bytes, and give EIO until they are destroyed or an administrator accepts them (accept.go).

// refuseOutdated lists an outdated object as damaged and returns the error for it. It returns nil for any other object.
func (o *OST) refuseOutdated(ob *object) error {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if !ob.rec.outdated {
		return nil
	}
	return o.reportLocked(ob, scrub.KindOutdated, 0, "the OST was put back to an earlier state, and the file may have changed since")
}

func isOutdated(err error) bool {
	damage, ok := errors.AsType[*damageError](err)
	return ok && damage.entry.Kind == scrub.KindOutdated
}

// markOutdated publishes that an object is outdated. One that the directory lacks gets a record, as if its file were lost.
func (o *OST) markOutdated(e *env.Env, m *wirepb.OutdatedObject) error {
	id, err := objectOf(m.GetObject())
	if err != nil {
		return err
	}
	owner := fid.FID{Seq: fid.Seq(m.Object.OwnerSeq), OID: m.Object.OwnerOid}
	ob := o.lockObject(id, ioExclusive)
	defer o.release(ob, ioExclusive)
	there, err := o.load(e, ob)
	if err != nil || ob.gone {
		return err
	}
	if !there {
		missing := Object{Owner: owner, Stripe: m.Object.Stripe}
		if m.Size != extent.EOF {
			missing.Size = m.Size
		}
		if err := o.recordMissing(e, ob, missing); err != nil {
			return err
		}
		if _, err := o.load(e, ob); err != nil { // That lists it as missing.
			return err
		}
	}
	if ob.showsNothingOld(m.Size) {
		return nil
	}
	unwritten := ob.size.Load() == 0 && m.Size <= MaxObjectBytes
	err = o.editRecord(e, ob, func(r *record) {
		r.outdated = true
		r.owner = owner
		r.stripe = m.Object.Stripe
		if unwritten { // It has no old contents to accept, so its bytes stay lost.
			r.size = m.Size
			ob.size.Store(int64(m.Size))
		}
	})
	_ = o.refuseOutdated(ob) // for the list of damaged files
	o.locks.Namespace().DropLVB(ldlm.ObjectRes(id))
	return err
}

// showsNothingOld reports whether the object has the right size and no byte that could be read. It can then be overwritten like any other.
func (ob *object) showsNothingOld(size uint64) bool {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	empty := size == 0 || ob.h == (noFile{})
	return ob.rec.isRemade() || (empty && uint64(ob.size.Load()) == size)
}

// isRemade reports whether a repair has made the object in the place of a lost one, and nobody has written it since.
func (r *record) isRemade() bool { return r.adopted && r.lostFile && r.upTo == 0 }

// editRecord changes an object's record and publishes it. Precondition: ob.io is held.
func (o *OST) editRecord(e *env.Env, ob *object, edit func(*record)) error {
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	edit(&ob.rec)
	tx := o.o.Device.Begin(e)
	ob.saveLocked(tx, e)
	_, err := target.Publish(o.o.Device, tx)
	return err
}

// registerOutdated enters the parameters outdated and baseline.
func (o *OST) registerOutdated(base string) {
	accept := func(text string) (string, error) {
		if text != "accept" && text != "prefer" {
			return "", status.Errorf(status.Invalid, "%q: the values are accept and prefer", text)
		}
		return text, o.acceptOutdated(text == "prefer")
	}
	const help = "Set to accept, it serves the old contents of objects that a rollback of the OST has left outdated. " +
		"With prefer they also win where it is not known which of two outdated copies is newer."
	o.o.Stats.Command(base+"outdated", help, accept)
	baseline := func() int64 { return int64(o.standing.current().Baseline) }
	o.o.Stats.Func(base+"baseline", "The MDT's transno up to which the data directory has the data of all closed files.", baseline)
}
