package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file checks parity against data, for lfs mirror verify and after each scrub of the MDT.

// setsOf returns each set of the coded components, as the stripe that it begins with.
func setsOf(l *layout.Layout) (sets []stripe) {
	for s := range shardsOf(l) {
		if s.component.SetOf(s.index).Shard(s.index) == 0 {
			sets = append(sets, s)
		}
	}
	return sets
}

// setCheck is the check of one set.
type setCheck struct {
	coder *coder
	file  *heal.File
	c     *layout.Component
	set   layout.Set
	// byUser says that a user waits. The disks are then read past their caches, which for a scrub each OST does by
	// itself.
	byUser bool
	// rewrites says that parity which differs is made anew. The data wins, since it is what applications have been
	// reading.
	rewrites bool
}

// checkRange is verifyRange for a set.
func (k setCheck) checkRange(ctx context.Context, start uint64) (found []difference, next uint64, err error) {
	v := k.coder.osts.view.Load()
	var shards []layout.Copy
	for shard := range k.set.Domains() {
		o, present := k.c.ShardAt(k.set.Index(shard))
		ost := v.osts[o.OST]
		isDown := !ost.ready && !ost.expected
		switch skips := k.rewrites && (!present || isDown); {
		case skips && k.coder.mismatches.has(k.file.FID):
			return nil, 0, errors.New("its parity does not fit, and cannot be made anew while an object is lost or its OST is down")
		case skips: // The resync that follows repairs that, or tells of it.
			return nil, extent.EOF, nil
		case !present && k.c.IsParity(o.Index):
			return nil, 0, errors.New("it has lost parity that is not made anew yet: run lfs mirror resync")
		case !present:
			return k.reportLost(o), extent.EOF, nil
		case ost.expected:
			return nil, 0, errUpset
		case !ost.ready:
			return nil, 0, fmt.Errorf("its parity cannot be checked, because OST %d is down", o.OST)
		}
		shards = append(shards, o)
	}
	p := k.coder.copier.newSetPass(k.file, k.c, shards[:k.set.Data], shards[k.set.Data:])
	p.compare = true
	if !k.byUser {
		p.pace = k.coder.copier.pace
	}
	r := &heldRange{start: start}
	err = p.withTransport(ctx, r, func(r *heldRange) (err error) {
		p.differing = nil
		if k.byUser {
			err = p.findDamage(r)
		}
		if err != nil || len(p.differing) > 0 {
			return err
		}
		return p.computeTargets(r)
	})
	if missing, ok := errors.AsType[missingError](err); ok {
		if now, err := k.coder.files.File(k.file.FID); err != nil || now.Layout.Gen != k.file.Layout.Gen {
			return nil, 0, errChanged
		}
		_, o := k.file.Layout.FindCopy(missing.object)
		return k.reportLost(*o), extent.EOF, nil
	} else if err != nil {
		return nil, 0, err
	}
	if next = r.next(); next >= k.c.LengthAt(k.set.Index(int(k.set.Data))) {
		next = extent.EOF
	}
	if k.rewrites && slices.ContainsFunc(p.differing, difference.isMismatch) {
		return nil, next, k.rewrite(ctx, shards, start)
	}
	return p.differing, next, nil
}

func (d difference) isMismatch() bool { return !d.damaged }

func (k setCheck) reportLost(o layout.Copy) []difference {
	first := k.c.ObjectExtent(k.set.Index(int(k.set.Data)-1), k.c.Extent).Start
	return []difference{{target: o, ext: extent.Extent{Start: first, End: max(k.c.LengthAt(o.Index), first+1)}, damaged: true}}
}

func (k setCheck) rewrite(ctx context.Context, shards []layout.Copy, start uint64) error {
	p := k.coder.copier.newSetPass(k.file, k.c, shards[:k.set.Data], shards[k.set.Data:])
	p.rewrites = true
	if err := p.onRange(ctx, &heldRange{start: start}); err != nil {
		return err
	}
	k.coder.log.Warn("parity that did not fit its data is made anew", "fid", k.file.FID.String(), "component", k.c.ID,
		"offset", start)
	_, err := k.coder.copier.confirm([]*pass{p.pass})
	return err
}

// verifyRange is checkRange with the differences as a reply has them.
func (k setCheck) verifyRange(ctx context.Context, start uint64) (found []*wirepb.MirrorDifference, next uint64, err error) {
	differences, next, err := k.checkRange(ctx, start)
	for _, d := range differences[:min(len(differences), differencesMax)] {
		first, last := d.target.Index, d.target.Index
		if k.c.IsParity(first) {
			first = k.set.Index(0)
			last = k.set.Index(int(k.set.Data) - 1)
		}
		bytes := extent.Extent{Start: k.c.FileOffset(first, d.ext.Start), End: k.c.FileOffset(last, d.ext.End-1) + 1}
		found = append(found, &wirepb.MirrorDifference{
			Ost: uint32(d.target.OST), Start: max(bytes.Start, k.c.Extent.Start), End: bytes.End, Damaged: d.damaged,
			Coded: true, Parity: k.c.IsParity(d.target.Index),
		})
	}
	if slices.ContainsFunc(differences, difference.isMismatch) {
		k.coder.noteMismatch(k.file.FID)
	}
	return found, next, err
}

// The journal's keys for the scrub of parity: the end of the MDT's scrub that it has followed last, and the file that
// it has come to.
const (
	parityDoneKey = "parity/done"
	paritySeqKey  = "parity/seq"
	parityOIDKey  = "parity/oid"
)

// paritySaveEvery bounds the checks that a restart repeats.
const paritySaveEvery = time.Minute

// scrubParity checks all coded files, if a scrub of the MDT has ended since it last did. It yields to applications as a
// rebuild does.
func (k *coder) scrubParity() {
	j, scrubbed := k.journal, k.scrubbed()
	if j == nil || scrubbed.IsZero() || j.get(parityDoneKey) == uint64(scrubbed.UnixNano()) || !k.counts().hasCodes() {
		return
	}
	savePlace := func(f fid.FID) error {
		_, errSeq := j.put(paritySeqKey, uint64(f.Seq))
		_, errOID := j.put(parityOIDKey, uint64(f.OID))
		return errors.Join(errSeq, errOID)
	}
	saved := time.Now()
	after := fid.FID{Seq: fid.Seq(j.get(paritySeqKey)), OID: uint32(j.get(parityOIDKey))}
	err := k.files.Scan(k.ctx, after, func(file *heal.File) bool {
		k.scrubFile(file)
		if time.Since(saved) < paritySaveEvery || k.ctx.Err() != nil {
			return true
		}
		saved = time.Now()
		return savePlace(file.FID) == nil
	})
	if err = errors.Join(err, k.ctx.Err()); err == nil {
		_, err = j.put(parityDoneKey, uint64(scrubbed.UnixNano()))
		err = errors.Join(err, savePlace(fid.FID{}))
		k.counters.parityScrubs.Inc()
	}
	if err != nil && k.ctx.Err() == nil {
		k.log.Warn("checking the parity of coded files", "err", err)
		sleep(k.ctx, damageBackoffMax)
	}
}

// scrubFile passes over a set that is degraded or changes meanwhile. Other steps see to those.
func (k *coder) scrubFile(file *heal.File) {
	for _, s := range setsOf(&file.Layout) {
		check := setCheck{coder: k, file: file, c: s.component, set: s.component.SetOf(s.index)}
		for start := uint64(0); start != extent.EOF && k.ctx.Err() == nil; {
			found, next, err := check.verifyRange(k.ctx, start)
			if isDamage(err) || slices.ContainsFunc(found, (*wirepb.MirrorDifference).GetDamaged) {
				k.queue.noteDamage(file.FID)
			}
			if err != nil {
				break
			}
			start = next
		}
	}
}
