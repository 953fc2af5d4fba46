package coherence

import (
	"context"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
)

// This file keeps the rule for growth: the kernel's size grows only after each reader of the file's end has run.
//
// A read(2) through the page cache takes its pages first and reads the size afterwards, without a lock (filemap_read in mm/filemap.c). The last page
// has zeros behind the end, and a drop does not take it from a reader that has it. Such a reader would return those zeros if the size grew meanwhile.
// It can be between the two steps only while it is runnable, or while it waits for a page behind the last one. Such pages exist during a cut,
// when the size is not raised, and during a paged write, whose bytes the last page then has (copied.go).
//
// A read that reaches the end sends a GETATTR first, unless the attributes are cached. That request names the reader. So a file is watched from
// the first growth that its cached last page lacks: its attributes are not cached any more. For that growth any busy thread of the host counts as a reader.
// The same holds after each drop of a last page that could not be evicted (evict.go), since splice(2) sends no GETATTR.

// growth is a change that may make the kernel's size larger.
type growth struct {
	node uint64
	// to is the size that the file has at least afterwards.
	to uint64
	// inPages says that the kernel's last page has the change's own bytes, as for a paged write and a truncate.
	inPages bool
}

// noteReader comes before the reply to a GETATTR by handle or to a READ into the page cache.
func (m *mount) noteReader(h *fuse.InHeader, shared bool) {
	if !m.canObserve(h) {
		return
	}
	if shared || m.readers.watches(h.NodeId) {
		m.readers.note(h)
	}
}

// keepUncached marks the attributes in a reply as not to be cached, if their file is watched.
func (m *mount) keepUncached(a *attr.Attr) {
	if a.IsFile() && m.readers.watches(m.Node(a.FID)) {
		a.Volatile = true
	}
}

// admitGrowth comes before the kernel gets a larger size, and after the drop of any page that lacks the new bytes. beforeWait
// is called if there is more to do than a look at the tables. The error is ctx's.
func (s *sizes) admitGrowth(ctx context.Context, g growth, beforeWait func()) error {
	reads, alone := s.client.ReadsPages(s.FID(g.node))
	if !reads {
		return nil
	}
	var change *sizeChange
	defer func() {
		if change != nil {
			s.end(g.node, change)
		}
	}()
	beginWait := func() {
		beforeWait()
		if change == nil {
			change = s.begin(g.node, sizeChange{admits: true})
		}
	}
	if err := s.unseen.admitGrowth(ctx, g, beginWait); err != nil {
		return err
	}
	if !s.seesThreads {
		return nil
	}
	f, known := s.readers.byNode.Load(g.node)
	pageLacksBytes := !alone || !g.inPages
	mayMissReaders := pageLacksBytes && (!known || !f.isComplete())
	if !mayMissReaders && (!known || f.allHarmless()) {
		return nil
	}
	beginWait()
	have, err := s.kernelSize(g.node)
	if err == nil && have >= g.to {
		return nil
	}
	f = s.readers.of(g.node)
	hasPadding := err != nil || have%pageSize() != 0
	if err := f.takeTurn(ctx); err != nil {
		return err
	}
	defer f.endTurn()
	if pageLacksBytes && hasPadding && !f.isComplete() { // The growth before this one may have listed the threads meanwhile.
		f.watch(s.proc, func() { s.invalidateAttrs(g.node) })
	}
	return f.await(ctx, s.proc, g)
}

// admitOwnGrowth is admitGrowth before the reply to a request that has changed the file. It goes on if the caller is killed, since the kernel takes
// the size from the reply all the same.
func (s *sizes) admitOwnGrowth(request Request, g growth) {
	_ = s.admitGrowth(s.life, g, request.YieldReader) // It fails only when the mount has ended.
}

// limitWait is context.WithTimeout for a request that is going to tell of a file's size even if the kernel has not taken it. The limit is for a server
// that is away, and for a lock that the caller may hold. The wait for readers depends on neither, and takes longer the busier the host is. So time in
// which any growth of the file waits for them does not count: that growth may also be the one that holds the inode's lock.
func (t *sizeTable) limitWait(ctx context.Context, node uint64, limit time.Duration) (context.Context, context.CancelFunc) {
	const steps = 20
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(limit/steps, func() {
		defer cancel()
		for left, tick := steps-1, time.Tick(limit/steps); left > 0; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
			if !t.admitting(node) {
				left--
			}
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
