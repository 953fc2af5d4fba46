package ofd

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
)

// This file is about outdated objects: they may have missed writes because the OST was rolled back to an earlier state, and
// they have no current copy. They keep their bytes, and give EIO until they are destroyed or accepted.

// Outdated is an object that the MDT has found to be outdated.
type Outdated struct {
	ID     fid.ObjectID
	File   fid.FID
	Stripe uint32
	// Size is the size that it should have, or extent.EOF if that is not known.
	Size uint64
}

// MarkOutdated publishes that an object is outdated, unless it shows no old bytes. One that the directory lacks gets a
// record, as if its file were lost. marked says that its attributes may have changed, even if there is an error.
func (r *Repairer) MarkOutdated(e *env.Env, o Outdated) (marked bool, err error) {
	ob := r.objects.lock(o.ID, ioExclusive)
	defer r.objects.release(ob, ioExclusive)
	exists, err := r.objects.load(e, ob)
	if err != nil || ob.destroyed {
		return false, err
	}
	if !exists {
		missing := Summary{Owner: o.File, Stripe: o.Stripe}
		if o.Size != extent.EOF {
			missing.Size = o.Size
		}
		if _, err := r.recordMissing(e, ob, missing); err != nil {
			return false, err
		}
	}
	// An object with the right size and no byte that could be read can be overwritten like any other.
	now := r.objects.Attr(ob)
	nothingToRead := o.Size == 0 || now.FileMissing
	if now.Remade || (nothingToRead && now.Size == o.Size) {
		return false, nil
	}
	_, err = r.tables.editRecord(e, ob, func(rec *record) {
		rec.outdated = true
		rec.owner = o.File
		rec.stripe = o.Stripe
		if now.Size == 0 && o.Size <= MaxObjectBytes { // It has no old contents to accept, so its bytes stay lost.
			rec.size = o.Size
			ob.size.Store(int64(o.Size))
		}
	})
	ob.mu.Lock()
	defer ob.mu.Unlock()
	_ = r.damage.refuseOutdatedLocked(ob) // That reports it.
	return true, err
}

// AcceptOutdated serves an outdated object as it is from now on, and returns its file. found is false if it does not exist.
func (r *Repairer) AcceptOutdated(e *env.Env, id fid.ObjectID) (file fid.FID, found bool, err error) {
	ob, err := r.objects.acquireAny(e, id, ioExclusive)
	if ob == nil {
		return fid.FID{}, false, err
	}
	defer r.objects.release(ob, ioExclusive)
	was := r.objects.Attr(ob)
	if _, err := r.tables.editRecord(e, ob, func(rec *record) { rec.outdated = false }); err != nil {
		ob.mu.Lock()
		defer ob.mu.Unlock()
		ob.rec.outdated = was.Outdated
		return fid.FID{}, false, err
	}
	_ = r.damage.checkLength(ob, ob.Size()) // That reports it again if bytes are lost.
	return was.Owner.File, true, nil
}
