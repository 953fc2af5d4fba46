// Package quotactl reads and sets quota limits at the quota master, which the first MDT runs. Requests and results are values.
// A mount turns them into virtual extended attributes for lfs, and a session offers them as they are.
package quotactl

import (
	"context"
	"math"

	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Commands and bits of a QuotactlRequest; wire.proto has their meaning.
const (
	quotaGet        = 1
	quotaList       = 2
	quotaSet        = 3
	quotaGetGrace   = 4
	quotaSetGrace   = 5
	quotaGiveUp     = 6
	quotaGetDefault = 7
	quotaSetDefault = 8

	quotaBlockSoft  = 1
	quotaBlockHard  = 2
	quotaInodeSoft  = 4
	quotaInodeHard  = 8
	quotaBlockGrace = 16
	quotaInodeGrace = 32
)

// Ids of a list that are asked for at once: most answers then fit into a value. One that does not is cut.
const (
	quotaListIDs        = 256
	quotaListTargetsIDs = 32
)

// Get returns usage and limits, or grace times. A list has the ids of one reply: its More and Next tell of the rest.
func Get(ctx context.Context, master *mdc.MDC, who *mdc.Caller, q *virtual.QuotaQuery) (*virtual.QuotaAnswer, error) {
	r := wirepb.QuotactlRequest{Kind: uint32(q.Kind), Id: q.ID, Targets: q.Targets}
	switch q.About {
	case virtual.QuotaOfID:
		r.Cmd = quotaGet
	case virtual.QuotaList:
		r.Cmd = quotaList
		r.Last = q.Last
		r.Limit = quotaListIDs
		if q.Targets {
			r.Limit = quotaListTargetsIDs
		}
	case virtual.QuotaGrace:
		r.Cmd = quotaGetGrace
	case virtual.QuotaDefault:
		r.Cmd = quotaGetDefault
	}
	var reply wirepb.QuotactlReply
	if err := master.Quotactl(ctx, who, &r, &reply); err != nil {
		return nil, err
	}
	a := quotaAnswer(&reply)
	if q.About == virtual.QuotaList {
		for n := len(a.Reports); n > 0 && a.Reports[n-1].ID > q.Last; n-- { // The protocol has no last id of 0.
			a.Reports = a.Reports[:n-1]
			a.More = false
		}
	}
	return a, nil
}

func quotaAnswer(p *wirepb.QuotactlReply) *virtual.QuotaAnswer {
	a := &virtual.QuotaAnswer{More: p.More, Next: p.Next, BlockGrace: p.BlockGrace, InodeGrace: p.InodeGrace}
	for _, r := range p.Reports {
		v := virtual.QuotaReport{ID: r.Id, Bytes: r.Bytes, Inodes: r.Inodes, Missing: r.Missing, Qunit: r.Qunit}
		if l := r.Limits; l != nil {
			v.Limits = virtual.QuotaLimits{BlockSoft: l.BlockSoft, BlockHard: l.BlockHard, InodeSoft: l.InodeSoft, InodeHard: l.InodeHard,
				BlockGrace: l.BlockGrace, InodeGrace: l.InodeGrace, Default: l.IsDefault}
		}
		for _, t := range r.Targets {
			v.Targets = append(v.Targets, virtual.QuotaTarget{Name: string(t.Name), Bytes: t.Bytes, Inodes: t.Inodes,
				GrantedBytes: t.GrantedBytes, GrantedInodes: t.GrantedInodes, Missing: t.Missing})
		}
		a.Reports = append(a.Reports, v)
	}
	return a
}

// Settable reports whether Set takes a query.
func Settable(q *virtual.QuotaQuery) bool {
	aboutSetting := q.About == virtual.QuotaOfID || q.About == virtual.QuotaGrace || q.About == virtual.QuotaDefault
	return !q.Targets && aboutSetting
}

// Set changes the limits or grace times that s names. With a nil s an id gives its own limits up for the default ones.
func Set(ctx context.Context, master *mdc.MDC, who *mdc.Caller, q *virtual.QuotaQuery, s *virtual.QuotaSetting) error {
	r := wirepb.QuotactlRequest{Kind: uint32(q.Kind), Id: q.ID}
	switch {
	case !Settable(q):
		return status.NotSupport
	case q.About == virtual.QuotaOfID && s == nil:
		r.Cmd = quotaGiveUp
		return master.Quotactl(ctx, who, &r, &wirepb.QuotactlReply{})
	case q.About == virtual.QuotaOfID:
		r.Cmd = quotaSet
	case q.About == virtual.QuotaGrace:
		r.Cmd = quotaSetGrace
	default:
		r.Cmd = quotaSetDefault
	}
	if s == nil || *s == (virtual.QuotaSetting{}) {
		return status.Errorf(status.Invalid, "quota: nothing to set")
	}
	take := func(given *uint64, bit uint32) uint64 {
		if given == nil {
			return 0
		}
		r.Valid |= bit
		return *given
	}
	blockGrace, inodeGrace := take(s.BlockGrace, quotaBlockGrace), take(s.InodeGrace, quotaInodeGrace)
	if longest := max(blockGrace, inodeGrace); longest > math.MaxInt64 {
		return status.Errorf(status.Invalid, "quota: grace time %d", longest)
	}
	r.Limits = &wirepb.QuotaLimits{
		BlockSoft: take(s.BlockSoft, quotaBlockSoft), BlockHard: take(s.BlockHard, quotaBlockHard), BlockGrace: int64(blockGrace),
		InodeSoft: take(s.InodeSoft, quotaInodeSoft), InodeHard: take(s.InodeHard, quotaInodeHard), InodeGrace: int64(inodeGrace),
	}
	return master.Quotactl(ctx, who, &r, &wirepb.QuotactlReply{})
}
