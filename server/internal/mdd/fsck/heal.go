package fsck

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// readQueue reads the heal queue. A running target that is too old to have one has no mirrors either.
func (c *Checker) readQueue(ctx context.Context) error {
	if err := c.o.Records.Scan(ctx, c.o.Tables.Heal, nil, c.healEntry); err != nil && status.Of(err) != status.NotExist {
		return fmt.Errorf("mdt: check: heal queue: %w", err)
	}
	return nil
}

func (c *Checker) healEntry(k, v []byte) bool {
	if f, entry, err := record.DecodeHealEntry(k, v); err != nil {
		c.bad(c.o.Tables.Heal, k, fid.FID{}, err)
	} else if i := c.find(f); i >= 0 {
		c.nodes.at(i).queued = entry
	} else {
		c.add(&Problem{Kind: ProblemHealQueue, FID: f, Detail: "the heal queue has a file that is not there", Settled: true})
	}
	return true
}

// checkQueued holds the entry that an inode has in the heal queue against its record v, which has not changed.
func (c *Checker) checkQueued(f fid.FID, v []byte, has byte) {
	if has == 0 && !c.mirrored {
		return
	}
	undecodable := c.n.Decode(f, v) != nil || c.tmpl.Decode(c.n.Layout) != nil
	if undecodable || has == rightEntry(&c.tmpl, has) {
		return
	}
	detail := "it is in the heal queue, and has no copy that needs healing"
	if has == 0 {
		detail = "its copies need healing, and it is not in the heal queue"
	}
	c.add(&Problem{Kind: ProblemHealQueue, FID: f, Detail: detail, Settled: true})
}

// rightEntry is the entry of the heal queue that a file with layout l should have in place of has.
func rightEntry(l *layout.Layout, has byte) byte {
	switch {
	case has == record.HealCompare && l.HasCopies(), has == record.HealRestored && l.Unsettled:
		return has
	case record.NeedsHealing(l):
		return record.HealLayout
	}
	return 0
}

// fixQueued sets a file's entry in the heal queue. For ProblemBadCopy that asks for a comparison.
func (r *Repairer) fixQueued(p *Problem) (string, error) {
	err := r.t.Get(p.FID, &r.child)
	if mdd.IsGone(err) {
		r.child.Layout = nil
	} else if err != nil {
		return "", err
	}
	if err := r.child.DecodeLayout(&r.tmpl); err != nil {
		return "", err
	}
	has := r.t.HealEntry(p.FID)
	right, done := rightEntry(&r.tmpl, has), "heal queue corrected"
	if p.Kind == ProblemBadCopy {
		right = rightEntry(&r.tmpl, max(has, record.HealCompare))
		done = "queued: the MDS rebuilds it from another copy"
		if r.tmpl.HasSeal() {
			done = "queued: the MDS rebuilds it from other copies or shards"
		}
	}
	r.t.SetHealEntry(p.FID, right)
	if r.live != nil && right != 0 {
		r.live.NeedVerification(p.FID)
	}
	return done, stillWrong(has != right || p.Kind == ProblemBadCopy)
}
