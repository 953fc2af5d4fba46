package heal

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
)

// Settle marks a file in sync, in a new generation, and reports whether it is so now. seen must have been read without
// Writers before the OSTs were made to commit. Nothing happens if a writer has come or a reason to compare has arisen
// since, or if Compare is set and Compared has not lifted it. Settle waits neither for clients nor for the commit: a
// crash leaves the file write-pending. Errors are ErrGone, the device's and that of ctx.
func (g *Files) Settle(ctx context.Context, seen *File) (bool, error) {
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	file, err := g.lock(ctx, o, seen.FID, keepLayouts, &n)
	if err != nil || !file.Layout.Unsettled {
		return err == nil, err
	}
	// An eviction takes no lock. It asks for verification before its writer goes, so the period is read after the
	// writers.
	if p, _ := g.periods.get(seen.FID); seen.Writers || file.Writers || p.unverified || p.token != seen.Token {
		return false, nil
	}
	file.Layout.Unsettled = false
	file.Layout.ColdSince = uint32(g.Now())
	file.Layout.Change()
	putLayout(&o.Txn, &n, &file.Layout)
	_, err = o.Publish()
	return err == nil, err
}

// Compared says that the copies were made equal by a comparison that began after seen was read. It clears Compare and
// moves Since, unless a new reason to compare has arisen, and reports whether it has. The file may have writers. It
// waits and fails as Settle does, which can follow with the same seen.
func (g *Files) Compared(ctx context.Context, seen *File) (bool, error) {
	f := seen.FID
	o := g.ops.Own()
	defer o.End()
	file, err := g.lock(ctx, o, f, keepLayouts, new(record.Inode))
	if err != nil {
		return false, err
	}
	if file.Token != (Token{}) && !g.periods.compared(seen) {
		return false, nil
	}
	var entry byte
	if record.NeedsHealing(&file.Layout) {
		entry = record.HealLayout
	}
	if entry != o.Txn.HealEntry(f) {
		o.Txn.SetHealEntry(f, entry)
	}
	_, err = o.Publish()
	if !file.Layout.Unsettled {
		g.periods.end(f, Token{})
	}
	return err == nil, err
}

// Doubt sets Compare of a file with copies and queues it, as after a scrub has found one of them damaged. It waits and
// fails as Settle does.
func (g *Files) Doubt(ctx context.Context, f fid.FID) error {
	o := g.ops.Own()
	defer o.End()
	file, err := g.lock(ctx, o, f, keepLayouts, new(record.Inode))
	if err != nil {
		return err
	}
	return g.needVerification(o, file)
}

func (g *Files) needVerification(o *mdop.Op, file *File) error {
	if !file.Layout.HasCopies() {
		return nil
	}
	// A write-pending file is queued already, and needs verification after a restart anyway.
	if !file.Layout.Unsettled && !file.Compare {
		o.Txn.SetHealEntry(file.FID, record.HealCompare)
		if err := g.publish(o, file.FID); err != nil {
			return err
		}
	}
	g.periods.NeedVerification(file.FID)
	g.Wake(file.FID, true)
	return nil
}
