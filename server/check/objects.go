package check

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/mdt"
	"github.com/strakefs/strake/server/ost"
)

// statBatch is how many objects are asked for at once.
const statBatch = 1024

// ost reads an OST: records, counters, and whether the objects that files list are there.
func (r *round) ost(ctx context.Context, o *ostRound) error {
	group := r.mdt.index
	state, problems, err := ost.Check(ctx, o.side.records, func(x ost.Object) {
		if x.ID.Group != group {
			return
		}
		ref := o.find(x.ID.ID)
		if ref == nil {
			if !has(o.destroy, x.ID.ID) {
				o.unlisted = append(o.unlisted, x)
			}
			return
		}
		ref.flags |= refRecorded
		ref.size = x.Size
		if !x.Owner.IsZero() && (x.Owner != fid.FromIno(ref.ino) || x.Stripe != uint32(ref.stripe)) {
			ref.flags |= refOwner
		}
		if x.Adopted && x.Owner.IsZero() {
			ref.flags |= refAdopted
		}
		if x.Outdated {
			ref.flags |= refRolledBack
		}
		if x.Owned && idsOf(x.UID, x.GID, x.Project) != ref.ids {
			ref.flags |= refIDs
		}
	})
	if err != nil {
		return fmt.Errorf("%s: %w", o.side.name, err)
	}
	if state.Clients, err = clients(ctx, o.side.records, ostClients); err != nil {
		return fmt.Errorf("%s: %w", o.side.name, err)
	}
	o.state = state
	for _, p := range problems {
		if id, err := fid.ObjectFromKey([]byte(p.RecordKey)); err == nil && p.Table == ost.TableObjects && r.refIn(o, id) != nil {
			o.find(id.ID).flags |= refUnread
		}
	}
	if r.isFirst() {
		r.ostIssues(o.side, problems)
		r.summary.Objects += state.Objects
	}
	if err := r.data(ctx, o); err != nil {
		return fmt.Errorf("%s: %w", o.side.name, err)
	}
	if err := r.stat(ctx, o); err != nil {
		return fmt.Errorf("%s: %w", o.side.name, err)
	}
	if err := r.orphans(ctx, o); err != nil {
		return fmt.Errorf("%s: %w", o.side.name, err)
	}
	return r.spares(o)
}

// data reads the objects of a stopped OST against their checksums: all in the first round, later those that were damaged or repaired.
func (r *round) data(ctx context.Context, o *ostRound) error {
	side := o.side
	if side.dev == nil {
		return nil // A running one is scrubbed.
	}
	only := func(id fid.ObjectID) bool { return r.judges(id.Group) && (!side.isRead || side.reread[id]) }
	found, err := ost.CheckData(ctx, side.dev, only, r.s.count)
	for _, d := range found {
		side.reread[d.ID] = true
		isOwn := r.mdt != nil && d.ID.Group == r.mdt.index
		if isOwn && (d.Kind == ost.ProblemMissingObject || has(o.destroy, d.ID.ID)) {
			continue // The first is judged with its file.
		}
		if ref := r.refIn(o, d.ID); ref != nil {
			if d.Owner = fid.FromIno(ref.ino); d.Kind == ost.ProblemShortObject {
				ref.flags |= refShort
			}
		}
		i := &issue{key: fmt.Sprintf("%s %s %v", d.Kind, side.name, d.ID), settled: true, f: d.Owner, blocks: d.Ranges(),
			finding: Finding{Kind: string(d.Kind), Target: side.name, Object: objectText(d.ID), Detail: d.Detail, Lost: true}}
		if !d.Owner.IsZero() {
			i.finding.FID = d.Owner.String()
		}
		if !d.Listed {
			i.fix = func(p *repairer) (string, error) { return p.ost(side).List(d) }
		}
		if d.Kind == ost.ProblemDamagedHistory { // It says nothing about the live copy.
			r.addDamage(nil, i)
		} else {
			r.addDamage(r.refIn(o, d.ID), i)
		}
	}
	return err
}

// stat asks for the objects that files list.
func (r *round) stat(ctx context.Context, o *ostRound) error {
	ids := make([]uint64, 0, statBatch)
	for at := 0; at < len(o.refs); at += len(ids) {
		ids = ids[:0]
		for i := at; i < min(at+statBatch, len(o.refs)); i++ {
			ids = append(ids, o.refs[i].id)
		}
		err := o.side.stat(ctx, r.mdt.index, ids, func(i int, there bool, size, _ int64) {
			ref := &o.refs[at+i]
			if !there {
				return
			}
			ref.flags |= refThere
			still := o.state.Clean && !r.s.online
			switch {
			case ref.flags&refShort != 0:
			case still && ref.flags&refRecorded != 0 && ref.size < uint64(size):
				ref.flags |= refSizeWrong
			case still && ref.flags&(refRecorded|refUnread) == 0 && size > 0:
				ref.flags, ref.size = ref.flags|refAdopted, uint64(size)
			default:
				ref.size = uint64(size)
			}
		})
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// orphans judges the records of objects that no file lists.
func (r *round) orphans(ctx context.Context, o *ostRound) error {
	for _, x := range o.unlisted {
		there, good := r.checker.Known(x.Owner)
		if there && o.keeps(x.ID.ID) {
			r.hasKept[x.Owner] = true
		}
		switch {
		case o.keeps(x.ID.ID):
			r.summary.Kept++
			continue
		case x.ID.ID > o.lastUsed && r.s.online:
			continue // Given to a file that was made meanwhile, or that the MDT is about to say is none.
		case x.ID.ID > o.lastUsed:
			r.summary.Waiting++ // Given to a file that did not reach the disk: replays list it, or the end of recovery removes it.
			continue
		case there && !good:
			continue // Its file's record cannot be read, which is said.
		case r.waits() && (x.Owner.IsZero() || there || !r.checker.Used(x.Owner)):
			r.summary.Waiting++
			continue
		}
		err := o.side.stat(ctx, x.ID.Group, []uint64{x.ID.ID}, func(_ int, found bool, size, blocks int64) {
			x.Size, x.Blocks = uint64(size), uint64(blocks)
			r.orphan(o, x, there, found)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// orphan reports one. x has the size and blocks of its file, if found says that it has one.
func (r *round) orphan(o *ostRound, x ost.Object, ownerThere, found bool) {
	f := Finding{Kind: KindOrphanObject, Target: o.side.name, Object: objectText(x.ID)}
	i := &issue{key: fmt.Sprintf("orphan %s %v", o.side.name, x.ID), settled: true}
	if !x.Owner.IsZero() {
		f.FID, i.f = x.Owner.String(), x.Owner
	}
	switch {
	case !found:
		f.Kind, f.Detail = KindObjectRecord, "a record of an object that is not there"
		i.fix = func(p *repairer) (string, error) { return "record removed", p.ost(o.side).Destroy(p.ctx, x.ID) }
		x.Size = 0
	case ownerThere:
		f.Detail = fmt.Sprintf("its file does not list it as stripe %d; %d bytes", x.Stripe, x.Size)
	default:
		f.Detail = fmt.Sprintf("its file is not there, stripe %d of it; %d bytes", x.Stripe, x.Size)
	}
	if found {
		i.fix = func(p *repairer) (string, error) { return p.adopt(o.side, x) }
	}
	i.finding = f
	i.order = r.objectOrder(f.Kind, o.side, x)
	i.order.problem.Name = []byte(adoptedName(o.side, x))
	r.add(i)
}

// spares counts the objects without a record that no file lists: they were never written. Those of a repair go.
func (r *round) spares(o *ostRound) error {
	if o.side.dev == nil {
		return nil
	}
	records := map[uint64]bool{} // few: unlisted ones with a record are findings
	for _, x := range o.unlisted {
		records[x.ID.ID] = true
	}
	return o.side.dev.Objects().Walk(r.mdt.index, func(id fid.ObjectID) bool {
		if id.ID <= o.lastUsed && o.find(id.ID) == nil && !has(o.destroy, id.ID) && !records[id.ID] && !o.keeps(id.ID) {
			r.summary.Spare++
		}
		return true
	})
}

// again holds a file whose record stood still against its objects.
func (r *round) again(f *mdt.File) {
	size, whole := f.DataSize, len(f.Layout.Components) > 0
	for i := range f.Layout.Components {
		c := &f.Layout.Components[i]
		if c.Coded() {
			size = max(size, r.coded(f, c))
			continue
		}
		for object := range c.Objects {
			if c.IsParity(object.Index) { // It is being computed.
				continue
			}
			st, k := object.Stripe, object.Index
			o := r.osts[st.OST]
			if o == nil || o.side == nil {
				whole = false
				r.noOST(f, st)
				continue
			}
			ref := o.find(st.Object.ID)
			if ref == nil || st.Object.Group != r.mdt.index {
				whole = false
				continue
			}
			switch {
			case st != r.sizingCopy(f, c, k):
			case ref.flags&refThere == 0 || ref.flags&(refSizeWrong|refRolledBack) != 0:
				whole = false
			case ref.size > 0:
				size = max(size, c.FileSize(k, ref.size))
			}
			if len(c.Mirrors) == 0 || r.copyOf(f, object, c.CopiesOf(k)) {
				r.stripe(f, o, ref, st, expectedSize(f, c, k))
			}
		}
	}
	if !whole || !f.SizeValid || size == f.Size {
		return
	}
	if r.waits() || !r.s.online && r.unsure(f) {
		r.summary.Waiting++
		return
	}
	found := *f
	r.add(&issue{key: fmt.Sprintf("size %v", f.FID), settled: true, f: f.FID, finding: Finding{
		Kind: KindSize, Target: r.mdt.name, FID: f.FID.String(),
		Detail: fmt.Sprintf("the MDT's size of %d counts, the objects say %d", f.Size, size),
	}, order: fileOrder(KindSize, f.FID), fix: func(p *repairer) (string, error) {
		return "the objects are asked from now on", p.unsize(&found)
	}})
}

// expectedSize is what the object of a stripe loses if it is missing, by the MDT's size of the file.
func expectedSize(f *mdt.File, c *layout.Component, k layout.StripeIndex) uint64 {
	if f.SizeValid {
		return c.UsedSize(k, f.Size)
	}
	return c.ObjectSize(k, f.Size) // The file may have grown into the object.
}

// unsure reports whether an OST of the file may get writes again that it lost in a crash.
func (r *round) unsure(f *mdt.File) bool {
	for i := range f.Layout.Components {
		for _, st := range f.Layout.Components[i].Stripes {
			if o := r.osts[st.OST]; o != nil && !o.state.Clean && o.state.Clients > 0 {
				return true
			}
		}
	}
	return false
}

// noOST notes an object on an OST that is not there.
func (r *round) noOST(f *mdt.File, st layout.Stripe) {
	if r.known == nil || r.known[st.OST] {
		return // Not given: the summary says so.
	}
	r.add(&issue{key: fmt.Sprintf("no OST %v %v", f.FID, st), settled: true, f: f.FID, finding: Finding{
		Kind: KindNoOST, Target: r.mdt.name, FID: f.FID.String(), Object: objectText(st.Object),
		Detail: fmt.Sprintf("an object on OST%04x, which the file system does not have", uint32(st.OST)),
	}})
}

// stripe judges one object of a file, which by the MDT's size has so many bytes.
func (r *round) stripe(f *mdt.File, o *ostRound, x *ref, st layout.Stripe, size uint64) {
	file := *f // without the layout, which is the checker's
	file.Layout = nil
	stripe := uint32(x.stripe)
	report := func(kind, detail string, ask *order, fix func(p *repairer) (string, error)) {
		r.add(&issue{key: fmt.Sprintf("%s %s %v %v", kind, o.side.name, st.Object, f.FID), settled: true, f: f.FID, fix: fix, order: ask,
			finding: Finding{Kind: kind, Target: o.side.name, FID: f.FID.String(), Object: objectText(st.Object), Detail: detail}})
	}
	set := func(p *repairer) (string, error) { return "set", p.setObject(o.side, st.Object, &file, stripe) }
	switch {
	case x.flags&refShared != 0:
		report(KindShared, "another file lists it too", nil, nil)
		return
	case x.flags&refThere == 0 && r.hasKept[f.FID]:
		report(KindMissingObject, fmt.Sprintf("stripe %d is not there, but the file has kept objects: see lctl restored", stripe), nil, nil)
		return
	case x.flags&refThere == 0:
		missing := ost.Object{ID: st.Object, Owner: f.FID, Stripe: stripe, Size: size}
		ask := r.objectOrder(KindMissingObject, o.side, missing)
		ask.ost, ask.before = o.side, fileOrder(KindSize, f.FID)
		report(KindMissingObject, fmt.Sprintf("stripe %d is not there", stripe), ask, func(p *repairer) (string, error) {
			return p.remake(o.side, missing, &file)
		})
		return
	case x.flags&refOwner != 0 && !has(o.setattr, st.Object.ID) && !r.waits():
		report(KindObjectOwner, fmt.Sprintf("it says that it is not stripe %d of this file", stripe), fileOrder(KindObjectOwner, f.FID), set)
	case x.flags&refAdopted != 0 && !has(o.setattr, st.Object.ID):
		report(KindObjectOwner, "its record was lost, and with it its owner", fileOrder(KindObjectOwner, f.FID), set)
	case x.flags&refIDs != 0 && !has(o.setattr, st.Object.ID) && !r.waits():
		report(KindObjectIDs, fmt.Sprintf("it is not charged to uid %d, gid %d, project %d", f.UID, f.GID, f.Project), fileOrder(KindObjectIDs, f.FID), set)
	case x.flags&refSizeWrong != 0:
		beyondEOF := f.SizeValid && size <= x.size && !r.waits()
		report(KindObjectSize, fmt.Sprintf("its file is longer than its %d bytes", x.size), nil, func(p *repairer) (string, error) {
			if !beyondEOF {
				return "", fmt.Errorf("%w: the extra bytes may be the file's: see object-size in docs/check.md", mdt.ErrNotRepaired)
			}
			return p.ost(o.side).Cut(st.Object)
		})
	}
	if has(o.destroy, st.Object.ID) {
		m := r.mdt
		i := r.badLog(m.tables.osp.Destroy, logKey(o.side.index, st.Object), KindLog, fmt.Sprintf("it would destroy object %s of %v", objectText(st.Object), f.FID))
		i.order.problem.Ost, i.order.problem.Object = uint32(st.OST), &wirepb.Object{Group: st.Object.Group, Id: st.Object.ID}
	}
}
