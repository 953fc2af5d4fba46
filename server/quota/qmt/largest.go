package qmt

import (
	"cmp"
	"context"
	"slices"

	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/quota"
)

// Largest tells of the ids that use the most space, with or without limits: count of each kind at most. It asks every OST about all
// ids, and fails if ctx ends before that is done.
func (m *Master) Largest(ctx context.Context, count int) (all []*wirepb.QuotaReport, err error) {
	for _, kind := range []quota.Kind{quota.User, quota.Group, quota.Project} {
		var largest []*wirepb.QuotaReport
		for r := (&wirepb.QuotactlReply{More: true}); r.More; {
			first := quota.ID{Kind: kind, Num: r.Next}
			r = new(wirepb.QuotactlReply)
			if err := m.reportAll(ctx, first, new(wirepb.QuotactlRequest), r); err != nil || ctx.Err() != nil {
				return nil, cmp.Or(err, ctx.Err())
			}
			largest = append(largest, r.Reports...)
			largest = slices.DeleteFunc(largest, func(q *wirepb.QuotaReport) bool { return q.Bytes+q.Inodes == 0 })
			slices.SortFunc(largest, func(a, b *wirepb.QuotaReport) int {
				return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Id, b.Id))
			})
			largest = largest[:min(len(largest), count)]
		}
		all = append(all, largest...)
	}
	return all, nil
}
