package mdt

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
	"golang.org/x/sync/semaphore"
)

// RepairMax is the most problems of one REPAIR. A request goes over all entries once, whatever it has.
const RepairMax = 256

// mending is what a target that runs keeps for REPAIR.
type mending struct {
	turn  *semaphore.Weighted // held while a request is at work
	count *semaphore.Weighted // held while inodes are counted
	r     *Repairer           // of whose turn it is
}

// repair answers REPAIR: problems that a tool has found are judged again and mended, one after the other.
func (o *op) repair() error {
	if o.x.Kind != rpc.KindTool {
		return status.Errorf(status.Perm, "%v is for tools", o.c.Header.Op)
	}
	m, reply := &wirepb.RepairRequest{}, &wirepb.RepairReply{}
	if err := o.decode(m); err != nil {
		return err
	}
	if len(m.Problems) > RepairMax {
		return status.Errorf(status.Invalid, "%d problems at once, at most %d", len(m.Problems), RepairMax)
	}
	h, ctx := o.h, o.ctx()
	o.e.WillWait()
	if err := h.mending.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer h.mending.turn.Release(1)
	r := h.mending.r
	if r == nil {
		r = &Repairer{dev: h.dev, live: true, o: h.begin(env.New(), nil, nil)}
		h.mending.r = r
	}
	r.lost = fid.FID{} // Somebody may have moved it since.
	reply.Done, reply.Left = make([][]byte, len(m.Problems)), make([][]byte, len(m.Problems))
	var problems []*Problem
	var at []int
	for i, x := range m.Problems {
		p, err := h.problem(x)
		if err != nil {
			reply.Left[i] = []byte(err.Error())
			continue
		}
		problems, at = append(problems, p), append(at, i)
	}
	if err := errors.Join(r.Prepare(problems), r.list(problems)); err != nil {
		return err
	}
	for i, p := range problems {
		if err := ctx.Err(); err != nil {
			return err
		}
		done, err := r.mend(ctx, p)
		if h.dev.Err() != nil {
			return err
		}
		if err != nil {
			reply.Left[at[i]] = []byte(err.Error())
		} else {
			reply.Done[at[i]] = []byte(done)
		}
	}
	o.c.Reply = reply
	return h.dev.WaitCommitted(ctx, h.dev.Last())
}

// problem takes a problem from the wire.
func (h *Handler) problem(m *wirepb.Problem) (*Problem, error) {
	p := &Problem{Kind: ProblemKind(m.Kind), Name: string(m.Name), Cookie: m.Cookie, RecordKey: string(m.Key)}
	var err error
	if m.Seq != 0 || m.Oid != 0 {
		p.FID, err = wire.FID(m.Seq, m.Oid)
	}
	if err == nil && (m.FolderSeq != 0 || m.FolderOid != 0) {
		p.Folder, err = wire.FID(m.FolderSeq, m.FolderOid)
	}
	if err == nil && len(m.Table) > 0 {
		var ok bool
		if p.Table, ok = h.o.Inspect[string(m.Table)]; !ok {
			err = status.Errorf(status.Invalid, "a problem of a table that is not shown")
		}
	}
	if err == nil && p.Kind == ProblemLog && !osp.IsLog(string(m.Table)) {
		err = status.Errorf(status.Invalid, "table %q is no log", m.Table)
	}
	if x := m.Object; x != nil {
		p.Object = layout.Stripe{OST: layout.OSTIndex(m.Ost), Object: fid.ObjectID{Group: x.Group, ID: x.Id}}
		p.Found = File{UID: m.Uid, GID: m.Gid, Project: m.Project, Size: m.Size}
	}
	return p, err
}

// Wire is the problem as REPAIR has it; table names its table.
func (p *Problem) Wire(table string) *wirepb.Problem {
	return &wirepb.Problem{Kind: []byte(p.Kind), Seq: uint64(p.FID.Seq), Oid: p.FID.OID, FolderSeq: uint64(p.Folder.Seq), FolderOid: p.Folder.OID,
		Name: []byte(p.Name), Cookie: p.Cookie, Table: []byte(table), Key: []byte(p.RecordKey)}
}

// listing is what files list, as one commit has left it: an object that has a record on its OST and is in no file then will never be in one.
type listing struct {
	asked   map[layout.Stripe]bool // whether a file has it
	highest map[layout.OSTIndex]uint64
}

// list finds out what files list, if a problem needs it.
func (r *Repairer) list(problems []*Problem) error {
	l := listing{asked: map[layout.Stripe]bool{}, highest: map[layout.OSTIndex]uint64{}}
	for _, p := range problems {
		switch p.Kind {
		case ProblemOrphanObject, ProblemObjectRecord, ProblemLastUsed, ProblemLog:
			l.asked[p.Object] = false
		}
	}
	r.objects = l
	if len(l.asked) == 0 {
		return nil
	}
	var n record.Inode
	var lay layout.Layout
	return r.dev.Snapshot(func(v store.View) error {
		return v.Scan(r.o.h.tables.Inode, nil, func(k, value []byte) bool {
			f, err := fid.FromKey(k)
			if err != nil || n.Decode(f, value) != nil || !n.IsFile() || lay.Decode(n.Layout) != nil {
				return true
			}
			for i := range lay.Components {
				for _, s := range lay.Components[i].Stripes {
					l.highest[s.OST] = max(l.highest[s.OST], s.Object.ID)
					if _, ok := l.asked[s]; ok {
						l.asked[s] = true
					}
				}
			}
			return true
		})
	})
}

// mend mends one problem, of this target's records or between them and an OST's.
func (r *Repairer) mend(ctx context.Context, p *Problem) (done string, err error) {
	switch p.Kind {
	case ProblemSize:
		done, err = "the objects are asked from now on", r.Unsize(ctx, p.FID)
	case ProblemObjectOwner, ProblemObjectIDs:
		done, err = "its OST is told", r.tellOwner(ctx, p.FID)
	case ProblemOrphanObject, ProblemObjectRecord:
		done, err = r.mendObject(ctx, p)
	case ProblemLastUsed:
		highest := r.objects.highest[p.Object.OST]
		done = fmt.Sprintf("set to %d at least", highest)
		err = r.transaction(ctx, func(*lockSet) {}, func() error {
			return r.o.h.o.Objects.Use(r.o.txn.Tx, r.o.e, layout.Stripe{OST: p.Object.OST, Object: fid.ObjectID{Group: p.Object.Object.Group, ID: highest}})
		})
	case ProblemLog:
		done, err = "record removed", r.dropLog(ctx, p)
	default:
		return r.Fix(ctx, p)
	}
	if errors.Is(err, status.Stale) || errors.Is(err, status.NotExist) {
		return "gone meanwhile", nil
	}
	return done, err
}

// tellOwner has the OSTs of a file told whose its objects are.
func (r *Repairer) tellOwner(ctx context.Context, f fid.FID) error {
	o := r.o
	return r.transaction(ctx, func(s *lockSet) { s.child(f, ldlm.EX, ldlm.Perm|ldlm.Layout, false) }, func() error {
		if err := o.txn.Get(f, &o.child); err != nil {
			return err
		}
		if !o.child.IsFile() || len(o.child.Layout) == 0 {
			return errPassed
		}
		if err := o.child.DecodeLayout(&o.tmpl); err != nil {
			return err
		}
		o.txn.ChownObjects(&o.child, &o.tmpl)
		return nil
	})
}

// mendObject gives an object that no file lists a file, or has it destroyed when there is nothing in it.
func (r *Repairer) mendObject(ctx context.Context, p *Problem) (string, error) {
	if r.objects.asked[p.Object] {
		return "", errPassed
	}
	if p.Kind == ProblemOrphanObject && p.Found.Size > 0 {
		_, err := r.Adopt(ctx, p.Name, p.Object, p.Found)
		return fmt.Sprintf("its bytes are in /%s/%s", lostFound, p.Name), err
	}
	l := layout.Plain(1, layout.StripeSizeDefault)
	l.Components[0].Stripes = []layout.Stripe{p.Object}
	return "its OST is told to destroy it", r.transaction(ctx, func(*lockSet) {}, func() error {
		r.o.h.o.Objects.Destroy(r.o.txn.Tx, r.o.e, &l)
		return nil
	})
}

// dropLog removes a record of what an OST has to be told that cannot be read, or would destroy an object that a file lists.
func (r *Repairer) dropLog(ctx context.Context, p *Problem) error {
	return r.transaction(ctx, func(*lockSet) {}, func() error {
		v, err := r.dev.Get(r.o.e, p.Table, []byte(p.RecordKey))
		if errors.Is(err, store.ErrNotFound) {
			return errPassed
		}
		if err != nil {
			return err
		}
		l, err := osp.DecodeLog([]byte(p.RecordKey), v)
		if err == nil && (l.Owner != (osp.Owner{}) || !r.objects.asked[layout.Stripe{OST: l.OST, Object: l.Object}]) {
			return errPassed
		}
		r.o.txn.Tx.Delete(p.Table, []byte(p.RecordKey))
		return nil
	})
}
