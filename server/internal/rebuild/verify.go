package rebuild

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// differencesMax bounds the differences of one reply.
const differencesMax = 64

// position is where a VERIFY stands. As a cursor it is its fields, big-endian.
type position struct {
	// Stripe counts through all components. Offset is in its objects.
	Stripe uint32
	Offset uint64
}

// verify reads and compares a file's copies for replyTime, from a cursor on. It serves VERIFY and REPAIR.
func (mh *mirrorHandler) verify(ctx context.Context, f fid.FID, request *wirepb.MirrorRequest) (*wirepb.MirrorReply, error) {
	cursor := request.Cursor
	repairs := request.Verb == wirepb.MirrorRequest_REPAIR
	var at position
	if n, err := binary.Decode(cursor, binary.BigEndian, &at); len(cursor) > 0 &&
		(err != nil || n != len(cursor) || at.Offset%rangeBytes != 0 || at.Offset > layout.MaxObjectSize) {
		return nil, status.Errorf(status.Invalid, "%s: the cursor is not from a reply to VERIFY", mh.name)
	}
	reply := &wirepb.MirrorReply{}
	for deadline := time.Now().Add(replyTime); ctx.Err() == nil; {
		file, err := mh.files.File(f)
		if err != nil {
			return nil, err
		}
		stripes := slices.DeleteFunc(slices.Collect(stripesOf(&file.Layout)), func(s stripe) bool {
			return len(s.component.Copies) == 0
		})
		stripes = append(stripes, setsOf(&file.Layout)...)
		reply.BytesDone, reply.BytesLeft = at.progress(file, stripes)
		if int(at.Stripe) >= len(stripes) {
			if repairs {
				mh.coder.forgetMismatch(f)
			}
			return reply, nil
		}
		if time.Now().After(deadline) || len(reply.Differences) > 0 {
			reply.Cursor, err = binary.Append(nil, binary.BigEndian, at)
			return reply, err
		}
		var next uint64
		if s := stripes[at.Stripe]; s.component.Coded() {
			k := setCheck{
				coder: mh.coder, file: file, c: s.component, set: s.component.SetOf(s.index), byUser: true,
				rewrites: repairs,
			}
			reply.Differences, next, err = k.verifyRange(ctx, at.Offset)
		} else {
			reply.Differences, next, err = mh.mirrors.verifyMirrors(ctx, file, s, at.Offset, request)
		}
		switch {
		case errors.Is(err, errChanged), errors.Is(err, errUpset):
			sleep(ctx, busyTick/4)
		case err != nil:
			reply.Problem = []byte(err.Error())
			return reply, ctx.Err()
		case next > layout.MaxObjectSize:
			at = position{Stripe: at.Stripe + 1}
		default:
			at.Offset = next
		}
		if slices.ContainsFunc(reply.Differences, (*wirepb.MirrorDifference).GetDamaged) {
			mh.queue.noteDamage(f)
		}
	}
	return nil, ctx.Err()
}

// verifyMirrors is verifyRange, after which a REPAIR makes the outdated copies stale.
func (mr *mirrorer) verifyMirrors(
	ctx context.Context, file *heal.File, s stripe, start uint64, request *wirepb.MirrorRequest,
) (found []*wirepb.MirrorDifference, next uint64, err error) {
	repairs := request.Verb == wirepb.MirrorRequest_REPAIR
	if v := mr.osts.view.Load(); repairs && len(v.sources(s)) > 0 { // A copy that is away is no reason to leave the others.
		s.copies = s.filter(func(c layout.Copy) bool { return !v.osts[c.OST].away })
	}
	found, next, err = mr.verifyRange(ctx, file, s, start)
	if repairs && slices.ContainsFunc(found, func(d *wirepb.MirrorDifference) bool { return !d.Damaged }) {
		err = mr.reconcile(ctx, file, s, request.Mirrors)
	}
	return found, next, err
}

func (at position) progress(file *heal.File, stripes []stripe) (done, left uint64) {
	for i, s := range stripes {
		switch bytes := s.bytes(file); cmp.Compare(uint32(i), at.Stripe) {
		case -1:
			done += bytes
		case 0:
			done = done + min(at.Offset, bytes)
			left = left + bytes - min(at.Offset, bytes)
		default:
			left += bytes
		}
	}
	return done, left
}

// verifyRange returns the differences in one range of a stripe, and where the next range begins. errChanged and
// errUpset ask for another try.
func (mr *mirrorer) verifyRange(
	ctx context.Context, file *heal.File, s stripe, start uint64,
) (found []*wirepb.MirrorDifference, next uint64, err error) {
	v := mr.osts.view.Load()
	for _, c := range s.filter(inSync) {
		if o := v.osts[c.OST]; o.expected {
			return nil, 0, errUpset
		} else if !o.ready {
			return nil, 0, fmt.Errorf("mirror %d cannot be read, because OST %d is down", c.Mirror, c.OST)
		}
	}
	sources := v.sources(s)
	report := func(c layout.Copy, ext extent.Extent, damaged bool) {
		for size := s.component.StripeSize; !ext.Empty() && len(found) < differencesMax; {
			n := min(ext.Len(), size-ext.Start%size)
			from := s.component.FileOffset(s.index, ext.Start)
			found = append(found, &wirepb.MirrorDifference{
				Mirror: uint32(c.Mirror), PrimaryMirror: uint32(sources[0].Mirror), Ost: uint32(c.OST), Start: from,
				End: from + n, Damaged: damaged,
			})
			ext.Start += n
		}
	}
	p := mr.copier.newPass(passVerify, file, sources)
	err = p.withRange(ctx, &heldRange{start: start, whole: start == 0}, func(r *heldRange) error {
		copies, err := r.describe(wirepb.HealRequest_DIGEST, len(r.holds), true)
		if err != nil {
			return err
		}
		size := r.holds[0].state.Size
		for _, f := range diff(copies) {
			ext := f.extent(start)
			if ext.Start < size {
				ext.End = min(ext.End, size)
			}
			report(sources[f.to], ext, f.damaged)
		}
		for _, other := range r.holds {
			if r.whole {
				report(other.Copy, extent.Extent{Start: min(size, other.state.Size), End: max(size, other.state.Size)}, false)
			}
		}
		if next = r.next(); next >= size {
			next = extent.EOF
		}
		if len(found) > 0 && mr.queue.aboutToCompare(r.file) {
			return errUpset
		}
		return nil
	})
	if missing, ok := errors.AsType[missingError](err); ok {
		if now, err := mr.files.File(file.FID); err != nil || now.Layout.Gen != file.Layout.Gen {
			return nil, 0, errChanged
		}
		_, c := file.Layout.FindCopy(missing.object)
		ext := s.component.ObjectExtent(s.index, extent.Extent{End: file.Size})
		report(*c, extent.Extent{Start: ext.Start, End: max(ext.End, ext.Start+1)}, true)
		return found, extent.EOF, nil
	} else if err != nil {
		return nil, 0, err
	}
	return found, next, nil
}
