package fsck

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// listing is the objects that files list in one committed state. An object that its OST has and no file lists then will never be listed.
type listing struct {
	asked   map[layout.Stripe]bool // whether a file has it
	highest map[layout.OSTIndex]uint64
}

// listObjects finds out which objects files list, if one of the problems needs that.
func (r *Repairer) listObjects(problems []*Problem) error {
	l := listing{asked: map[layout.Stripe]bool{}, highest: map[layout.OSTIndex]uint64{}}
	for _, p := range problems {
		switch p.Kind {
		case ProblemOrphanObject, ProblemObjectRecord, ProblemLastUsed, ProblemLog:
			l.asked[p.Object] = false
		}
	}
	// Somebody may have moved lost+found since the last repairs.
	r.objects = l
	r.lost = fid.FID{}
	if len(l.asked) == 0 {
		return nil
	}
	var n record.Inode
	var lay layout.Layout
	return r.t.NS.KV.Snapshot(func(v store.View) error {
		return v.Scan(r.t.NS.Tables.Inode, nil, func(k, value []byte) bool {
			if n.DecodeRecord(k, value) != nil || !n.IsFile() || lay.Decode(n.Layout) != nil {
				return true
			}
			for s := range lay.Objects {
				l.highest[s.OST] = max(l.highest[s.OST], s.Object.ID)
				if _, ok := l.asked[s.Stripe]; ok {
					l.asked[s.Stripe] = true
				}
			}
			return true
		})
	})
}

// repairLive is Fix on a running target, and also repairs problems between the target's records and an OST's.
// Precondition: Prepare and listObjects had the problem.
func (r *Repairer) repairLive(ctx context.Context, p *Problem) (done string, err error) {
	switch p.Kind {
	case ProblemSize:
		done = "the objects are asked from now on"
		err = r.Unsize(ctx, p.FID)
	case ProblemObjectOwner, ProblemObjectIDs:
		done = "its OST is told"
		err = r.tellOwner(ctx, p.FID)
	case ProblemOrphanObject, ProblemObjectRecord:
		done, err = r.fixObject(ctx, p)
	case ProblemLastUsed:
		highest := r.objects.highest[p.Object.OST]
		done = fmt.Sprintf("set to %d at least", highest)
		err = r.transaction(ctx, nil, func() error {
			return r.live.UseObject(layout.Stripe{OST: p.Object.OST, Object: fid.ObjectID{Group: p.Object.Object.Group, ID: highest}})
		})
	case ProblemLog:
		done = "record removed"
		err = r.dropLog(ctx, p)
	default:
		return r.Fix(ctx, p)
	}
	if errors.Is(err, status.Stale) || errors.Is(err, status.NotExist) {
		return "gone meanwhile", nil
	}
	return done, err
}

// tellOwner logs for a file's OSTs who owns its objects.
func (r *Repairer) tellOwner(ctx context.Context, f fid.FID) error {
	return r.transaction(ctx, func() { r.live.WantInode(f, ldlm.Perm|ldlm.Layout, false) }, func() error {
		if err := r.t.Get(f, &r.child); err != nil {
			return err
		}
		if !r.child.IsFile() || len(r.child.Layout) == 0 {
			return errNothingToRepair
		}
		if err := r.child.DecodeLayout(&r.tmpl); err != nil {
			return err
		}
		r.t.ChownObjects(&r.child, &r.tmpl)
		return nil
	})
}

// fixObject adopts an object that no file lists into lost+found, or has it destroyed if it is empty.
func (r *Repairer) fixObject(ctx context.Context, p *Problem) (string, error) {
	if r.objects.asked[p.Object] {
		return "", errNothingToRepair
	}
	if p.Kind == ProblemOrphanObject && p.Found.Size > 0 {
		_, err := r.Adopt(ctx, p.Name, p.Object, p.Found)
		return fmt.Sprintf("its bytes are in /%s/%s", lostFound, p.Name), err
	}
	l := layout.Plain(1, layout.StripeSizeDefault)
	l.Components[0].Stripes = []layout.Stripe{p.Object}
	return "its OST is told to destroy it", r.transaction(ctx, nil, func() error {
		r.t.NS.Objects.Destroy(r.t.Tx, r.t.Env, &l)
		return nil
	})
}

// dropLog removes a record of the logs for the OSTs that is unreadable, or would destroy an object that a file lists.
func (r *Repairer) dropLog(ctx context.Context, p *Problem) error {
	return r.transaction(ctx, nil, func() error {
		v, err := r.t.NS.KV.Get(r.t.Env, p.Table, []byte(p.RecordKey))
		if errors.Is(err, store.ErrNotFound) {
			return errNothingToRepair
		}
		if err != nil {
			return err
		}
		object, destroys, err := r.live.ParseLog([]byte(p.RecordKey), v)
		if err == nil && (!destroys || !r.objects.asked[object]) {
			return errNothingToRepair
		}
		r.t.Tx.Delete(p.Table, []byte(p.RecordKey))
		return nil
	})
}

// RepairLive revalidates and repairs problems on a running target, one after the other, and calls result with the index and the outcome
// of each. It stops at the end of ctx, and at an error that result returns.
func RepairLive(ctx context.Context, r *Repairer, problems []*Problem, result func(i int, done string, err error) error) error {
	if err := errors.Join(r.Prepare(problems), r.listObjects(problems)); err != nil {
		return err
	}
	for i, p := range problems {
		if err := ctx.Err(); err != nil {
			return err
		}
		done, err := r.repairLive(ctx, p)
		if err := result(i, done, err); err != nil {
			return err
		}
	}
	return nil
}
