package rebuild

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"golang.org/x/sync/errgroup"
)

// This file decides on the outdated objects that an OST offers after an administrator's outdated=accept.
//
// Invariant: an outdated copy is served again only after every other copy in sync has been seen, and all but the newest
// are stale.
// Invariant: it is served, and so overwrites the stale copies, only if none of those may be newer, or if it is preferred.
// Invariant: it then has the size that the MDT knows, if the MDT knows one.

// decideAtOnce bounds the objects that are decided on side by side. They share commits.
const decideAtOnce = 64

// recoveryWait is how long an offer waits for OSTs that have just started. It is longer than the default recovery
// window, and shorter than the minute after which the offering OST gives up.
const recoveryWait = 45 * time.Second

// agedCopy is a copy, and what its OST has of it.
type agedCopy struct {
	layout.Copy
	missing, outdated bool
	// lost says that the OST is down and deactivated: the administrator does not expect it back.
	lost bool
	// preferred says that the administrator wants this copy where the order of outdated copies is not known.
	preferred bool
	mtime     attr.Time
	size      uint64
	// digest is a hash of the contents, or empty if they have not been read.
	digest string
}

func (c agedCopy) hasData() bool { return !c.missing && !c.lost }

// supersedes reports whether an outdated copy has all that another has. A write only moves an object's mtime forward, so
// a later one proves a later write. Equal ones prove nothing: after a writer whose clock was ahead, the mtime stands
// still. The snapshots' baselines prove nothing either, because a snapshot can have any writes after its baseline.
func (c agedCopy) supersedes(other agedCopy) bool {
	if c.mtime != other.mtime {
		return c.mtime.Compare(other.mtime) > 0
	}
	return c.size == other.size && c.digest != "" && c.digest == other.digest
}

var errOrderUnknown = errors.New("it is not known which of its outdated copies is the newest")

// newestCopy returns a current copy, or else the preferred one if no other has a later mtime, or else the one that
// supersedes all others.
// Precondition: there is a copy, and all have data.
func newestCopy(copies []agedCopy) (agedCopy, error) {
	isCurrent := func(c agedCopy) bool { return !c.outdated }
	isNewest := func(c agedCopy) bool {
		return !slices.ContainsFunc(copies, func(other agedCopy) bool { return other != c && !c.supersedes(other) })
	}
	isPreferred := func(c agedCopy) bool {
		isLater := func(other agedCopy) bool { return other.mtime.Compare(c.mtime) > 0 }
		return c.preferred && !slices.ContainsFunc(copies, isLater)
	}
	for _, wins := range []func(agedCopy) bool{isCurrent, isPreferred, isNewest} {
		if i := slices.IndexFunc(copies, wins); i >= 0 {
			return copies[i], nil
		}
	}
	return agedCopy{}, errOrderUnknown
}

// losingCopies returns the outdated copies other than the newest copy that has data. A copy on a lost OST loses too,
// since it would differ if the OST returned. Where no copy has data, none loses.
func losingCopies(copies []agedCopy) (losers []agedCopy, err error) {
	withData := slices.DeleteFunc(slices.Clone(copies), func(c agedCopy) bool { return !c.hasData() })
	if len(withData) == 0 {
		return nil, nil
	}
	newest, err := newestCopy(withData)
	if err != nil {
		return nil, err
	}
	for _, c := range copies {
		if (c.outdated || c.lost) && c != newest {
			losers = append(losers, c)
		}
	}
	return losers, nil
}

// decideOffer accepts or declines each object that the OST offers.
func (rs *restorer) decideOffer(ctx context.Context, l *link, objects []*wirepb.Object) error {
	waiting, cancel := context.WithTimeout(ctx, recoveryWait)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(decideAtOnce)
	for _, object := range objects {
		all.Go(func() error {
			f := fid.FID{Seq: fid.Seq(object.OwnerSeq), OID: object.OwnerOid}
			offered := layout.Stripe{OST: l.Index(), Object: fid.ObjectID{Group: object.Group, ID: object.Id}}
			rs.awaitOtherOSTs(waiting, f, offered.OST)
			verb := wirepb.HealRequest_ACCEPT
			err := rs.keepNewest(ctx, f, offered)
			if err == nil {
				err = rs.forgetResyncs(ctx, f, offered.OST)
			}
			if err != nil {
				rs.log.Warn("an outdated object stays refused", "fid", f.String(), "ost", l.Name(), "err", err)
				verb = wirepb.HealRequest_DECLINE
			}
			_, _, err = l.heal(&wirepb.HealRequest{Verb: verb, Object: object})
			rs.retryNow(f) // What has failed on the outdated object may succeed now.
			return err
		})
	}
	return all.Wait()
}

// awaitOtherOSTs waits until those of the file's other OSTs that have just started are admitted and past their
// recovery, or until ctx ends. It does not wait for the offering OST: only a poll finds an OST ready, and this runs
// within that OST's poll. keepNewest reports a file that cannot be read, and an OST that is still not ready.
func (rs *restorer) awaitOtherOSTs(ctx context.Context, f fid.FID, offering layout.OSTIndex) {
	file, err := rs.files.File(f)
	if err != nil {
		return
	}
	matters := func(ost layout.OSTIndex) bool { return ost != offering && file.Layout.Needs(ost) }
	for _, o := range rs.objects.OSTs() {
		for o.AwaitsAdmission() && matters(o.Index()) && ctx.Err() == nil {
			sleep(ctx, busyTick/4)
		}
	}
	_, _ = rs.osts.awaitOSTs(ctx, matters)
}

// keepNewest leaves in sync only the newest copies of the stripe that the offered object belongs to. It then has the
// stripe's other outdated objects accepted, so that the newest is served and the stale ones can be overwritten.
func (rs *restorer) keepNewest(ctx context.Context, f fid.FID, offered layout.Stripe) error {
	file, err := rs.files.File(f)
	if errors.Is(err, heal.ErrGone) {
		return nil
	}
	if err != nil {
		return err
	}
	if c, shard := file.Layout.FindCopy(offered); c != nil && c.Coded() && inSync(*shard) {
		return rs.acceptShard(ctx, file, c, *shard)
	}
	component, inSyncCopies, staleCopies := stripeOf(&file.Layout, offered)
	if !slices.ContainsFunc(inSyncCopies, func(c layout.Copy) bool { return c.Stripe == offered }) {
		return nil
	}
	copies, err := rs.ageAll(inSyncCopies)
	if err != nil {
		return err
	}
	losers, err := losingCopies(copies)
	if errors.Is(err, errOrderUnknown) {
		if err := rs.digestAll(copies); err != nil {
			return err
		}
		losers, err = losingCopies(copies)
	}
	if err != nil {
		return err
	}
	kept := slices.DeleteFunc(slices.Clone(copies), func(c agedCopy) bool { return slices.Contains(losers, c) })
	if err := rs.checkStaleCopies(kept, staleCopies); err != nil {
		return err
	}
	if len(losers) > 0 {
		_, err = rs.files.Change(ctx, f, func(now *heal.File) error { return makeStale(&now.Layout, copies, losers) })
		if err != nil {
			return err
		}
	}
	// After the losers are stale: the size of a copy in sync takes part in a later attempt's choice.
	if file.SizeValid && !file.Writers {
		if err := rs.resizeOutdated(kept, component.ObjectSize(copies[0].Index, file.Size)); err != nil {
			return err
		}
	}
	for _, c := range copies {
		if !c.outdated || c.Stripe == offered {
			continue
		}
		if err := rs.forgetResyncs(ctx, f, c.OST); err != nil {
			return err
		}
		if _, err := rs.send(c.Stripe, wirepb.HealRequest_ACCEPT); err != nil {
			return err
		}
	}
	return nil
}

// forgetResyncs comes before an outdated copy is served again. The copy may have gone out of sync since its OST began to refuse it.
func (rs *restorer) forgetResyncs(ctx context.Context, f fid.FID, ost layout.OSTIndex) error {
	if _, err := rs.files.ForgetResyncs(ctx, f, ost); err != nil {
		return ignoreGone(err)
	}
	return rs.files.AwaitCommit(f)
}

// stripeOf returns all copies of the stripe that an object belongs to, and none if the layout lacks the object.
func stripeOf(l *layout.Layout, object layout.Stripe) (component *layout.Component, synced, stale []layout.Copy) {
	for i := range l.Components {
		component = &l.Components[i]
		all := slices.Collect(component.Objects)
		at := slices.IndexFunc(all, func(c layout.Copy) bool { return c.Stripe == object })
		if at < 0 {
			continue
		}
		for _, c := range all {
			switch {
			case c.Index != all[at].Index:
			case inSync(c):
				synced = append(synced, c)
			default:
				stale = append(stale, c)
			}
		}
		return component, synced, stale
	}
	return nil, nil, nil
}

// checkStaleCopies fails if a stale copy may be newer than the copies that are kept. It is the case when an OST is
// rolled back to a time before the other copy went stale. That copy is never chosen, since a resync may have half
// overwritten it.
func (rs *restorer) checkStaleCopies(kept []agedCopy, stale []layout.Copy) error {
	isCurrent := func(c agedCopy) bool { return !c.outdated && c.hasData() }
	isPreferred := func(c agedCopy) bool { return c.preferred }
	if slices.ContainsFunc(kept, isCurrent) || slices.ContainsFunc(kept, isPreferred) {
		return nil
	}
	rivals, err := rs.ageAll(stale)
	if err != nil {
		return err
	}
	newest := slices.IndexFunc(kept, agedCopy.hasData)
	for _, rival := range rivals {
		neverWritten := rival.size == 0 && rival.mtime == (attr.Time{})
		if !rival.hasData() || neverWritten {
			continue
		}
		if newest >= 0 {
			pair := []agedCopy{kept[newest], rival}
			if pair[0].mtime == pair[1].mtime {
				if err := rs.digestAll(pair); err != nil {
					return err
				}
			}
			if pair[0].supersedes(pair[1]) {
				continue
			}
		}
		return fmt.Errorf("its stale mirror %d may be newer: save it with lfs mirror read -N %[1]d -o OUT", rival.Mirror)
	}
	return nil
}

// resizeOutdated gives those of the kept copies that are outdated the stripe's size. Otherwise the file would have the
// MDT's size until a client asks the objects, and then jump to theirs.
func (rs *restorer) resizeOutdated(kept []agedCopy, size uint64) error {
	for _, c := range kept {
		if !c.outdated || !c.hasData() || c.size == size {
			continue
		}
		request := &wirepb.HealRequest{
			Verb:   wirepb.HealRequest_RESIZE,
			Object: &wirepb.Object{Group: c.Object.Group, Id: c.Object.ID},
			Start:  size, MtimeSec: c.mtime.Sec, MtimeNsec: c.mtime.Nsec,
		}
		if _, _, err := rs.osts.link(c.OST).heal(request); err != nil {
			return err
		}
		// Before the object is accepted, or a crash could undo the size alone.
		if err := rs.osts.link(c.OST).commit(); err != nil {
			return err
		}
	}
	return nil
}

// ageAll describes some copies. It fails if the OST of one is down, and not lost.
func (rs *restorer) ageAll(copies []layout.Copy) (aged []agedCopy, err error) {
	for _, c := range copies {
		ost := rs.osts.view.Load().osts[c.OST]
		if !ost.up && ost.deactivated {
			aged = append(aged, agedCopy{Copy: c, lost: true})
			continue
		}
		if !ost.ready {
			return nil, fmt.Errorf("OST %d, which has mirror %d, is down or in recovery", c.OST, c.Mirror)
		}
		r, err := rs.send(c.Stripe, wirepb.HealRequest_AGE)
		if err != nil {
			return nil, err
		}
		aged = append(aged, agedCopy{
			Copy: c, missing: r.Missing, outdated: r.Outdated, preferred: r.Preferred,
			mtime: attr.Time{Sec: r.MtimeSec, Nsec: r.MtimeNsec}, size: r.Size,
		})
	}
	return aged, nil
}

// digestAll sets the digest of each copy that has data. The copies are read range by range in turn, so that the
// OST whose command waits sees progress throughout.
func (rs *restorer) digestAll(copies []agedCopy) error {
	hashes := map[*agedCopy]hash.Hash{}
	for i, c := range copies {
		if c.hasData() {
			hashes[&copies[i]] = sha256.New()
		}
	}
	for start := uint64(0); start != extent.EOF; {
		next := uint64(extent.EOF)
		for c, sum := range hashes {
			object := &wirepb.Object{Group: c.Object.Group, Id: c.Object.ID}
			request := &wirepb.HealRequest{Verb: wirepb.HealRequest_DIGEST_OUTDATED, Object: object, Start: start}
			reply, _, err := rs.osts.link(c.OST).heal(request)
			if err != nil {
				return err
			}
			if reply.Outdated != c.outdated {
				return errChanged
			}
			fmt.Fprintln(sum, start, reply.Digests)
			if slices.Contains(reply.Kinds, wire.BlockDamaged) { // A damaged copy must not pass for equal to a sound one.
				fmt.Fprintln(sum, "damaged", reply.Kinds)
			}
			next = min(next, max(reply.Next, start+rangeBytes))
		}
		start = next
	}
	for c, sum := range hashes {
		c.digest = string(sum.Sum(nil))
	}
	return nil
}

// send sends a verb about an object. Precondition: its OST is or was in a view.
func (rs *restorer) send(s layout.Stripe, verb wirepb.HealRequest_Verb) (*wirepb.HealReply, error) {
	object := &wirepb.Object{Group: s.Object.Group, Id: s.Object.ID}
	reply, _, err := rs.osts.link(s.OST).heal(&wirepb.HealRequest{Verb: verb, Object: object})
	return reply, err
}

// makeStale makes the losers among the copies that were seen stale, unless one that is to stay has left or fallen out
// of sync since.
func makeStale(l *layout.Layout, seen, losers []agedCopy) error {
	for _, c := range seen {
		_, listed := l.FindCopy(c.Stripe)
		switch loses := slices.Contains(losers, c); {
		case loses && listed != nil:
			listed.State = layout.Stale
		case !loses && (listed == nil || !inSync(*listed)):
			return errChanged
		}
	}
	return nil
}
