package coherence

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/internal/procfs"
)

// This file empties the kernel's caches after a crash, when nobody knows any more what they hold. The ledger has the nodes, but no names.

const (
	// initResend is FUSE_HAS_RESEND of INIT (Linux 6.9), and notifyResend the notification that it allows.
	initResend   = 1 << 39
	notifyResend = 7
	// purgeDrops bounds the files whose pages are dropped at once.
	purgeDrops = 16
	// purgePagesTime is half of the time for which the servers keep a silent client's locks.
	purgePagesTime = 10 * time.Second
)

// CanResend reports whether a kernel with this INIT request can repeat the requests that a dead process has read.
func CanResend(init *fuse.InitIn) bool { return init.Flags64()&initResend != 0 }

// Resend makes the kernel queue again every request that has been read and not answered.
func (k *Conn) Resend() error { return k.send(notification(notifyResend)) }

// Purge empties the caches of a Cache that has no Client. Its user reads the kernel's requests meanwhile: it serves the internal ones, fails
// WRITEs, and calls Hold for each READ. Safe for concurrent use.
type Purge struct {
	cache *Cache
	// nodes are those of the ledger, and ambiguous those of them that may have several valid names.
	nodes     []uint64
	ambiguous map[uint64]bool

	mu sync.Mutex
	// held has the pages that READs keep locked, by node. They have no bytes yet. guarded by mu
	held map[uint64][]extent.Extent
	// grown is closed and replaced when held has grown. guarded by mu
	grown chan struct{}
}

// NewPurge takes the place of Cache.Start.
func NewPurge(c *Cache) *Purge {
	c.probed.Store(true)
	p := &Purge{cache: c, held: map[uint64][]extent.Extent{}, grown: make(chan struct{})}
	p.nodes, p.ambiguous = c.Inodes.all()
	if !procfs.HasCapability(unix.CAP_DAC_READ_SEARCH) { // Then no name was cached.
		clear(p.ambiguous)
	}
	return p
}

// Replaces reports whether the purge replaces the kernel's inode of a node. A READ of it must fail, since no later drop would reach its pages.
func (p *Purge) Replaces(node uint64) bool { return p.ambiguous[node] }

// Hold notes a READ that gets no reply during the purge.
func (p *Purge) Hold(in *fuse.ReadIn) {
	if in.ReadFlags&fuse.READ_LOCKOWNER != 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held[in.NodeId] = append(p.held[in.NodeId], extent.Extent{Start: in.Offset, End: in.Offset + uint64(in.Size)})
	close(p.grown)
	p.grown = make(chan struct{})
}

// dropPages drops the pages of the open files. The next open drops those of the others. It reports false after purgePagesTime, and the drops go on.
func (p *Purge) dropPages(open []uint64) (dropped bool) {
	ctx, cancel := context.WithTimeout(context.Background(), purgePagesTime)
	defer cancel()
	var drops errgroup.Group
	drops.SetLimit(purgeDrops)
	for _, node := range open {
		drops.Go(func() error { return p.drop(ctx, node) })
	}
	return drops.Wait() == nil
}

// drop begins again after each new READ, whose pages may block it.
func (p *Purge) drop(ctx context.Context, node uint64) error {
	for {
		p.mu.Lock()
		parts, grown := without(extent.Extent{End: extent.EOF}, p.held[node]), p.grown
		p.mu.Unlock()
		call := p.cache.startCall(func() error {
			for _, e := range parts {
				_ = p.cache.conn.invalidate(node, int64(e.Start), int64(pick(e.End == extent.EOF, 0, e.Len()))) // The kernel may have forgotten the node.
			}
			return nil
		})
		select {
		case <-call.done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-grown:
		}
	}
}

// nameHistory tells whether a file may have a valid dentry beside its newest, which is the only one that its handle reaches.
// After one rename the old name is expired or moved. A hard link, or a rename back, leaves two.
type nameHistory struct {
	// last is a hash that every process computes alike.
	last   uint16
	others uint8
}

// add notes a reply that names a file with so many links.
func (h *nameHistory) add(at dirName, links uint32, first bool) {
	hash := at.parent
	for i := range len(at.name) {
		hash = (hash ^ uint64(at.name[i])) * 0x100000001b3
	}
	name := uint16(hash ^ hash>>16 ^ hash>>32 ^ hash>>48)
	if !first && name != h.last {
		h.others = pick(links > 1, 2, min(h.others+1, 2))
	}
	h.last = name
}

func (h nameHistory) ambiguous() bool { return h.others > 1 }

// Run purges. open are the nodes that have handles. late says that pages are still being dropped: dirty ones wait for a truncate that is held.
func (p *Purge) Run(open []uint64) (late bool, err error) {
	c := p.cache
	c.invalidateAttrs(fuse.FUSE_ROOT_ID)
	for _, node := range p.nodes {
		c.invalidateAttrs(node)
	}
	if !procfs.HasCapability(unix.CAP_DAC_READ_SEARCH) { // Then no name was cached.
		return !p.dropPages(open), nil
	}
	if err := p.expireNames(p.nodes); err != nil {
		return false, err
	}
	late = !p.dropPages(open)
	return late, p.replaceAmbiguous()
}

// expireNames opens nodes by handle, which expires their newest names.
func (p *Purge) expireNames(nodes []uint64) error {
	c := p.cache
	root, err := c.useAnchor()
	if err != nil {
		return err
	}
	defer c.releaseAnchor()
	return c.internal.run(new(internalReplies), func() error {
		for _, node := range nodes {
			fd, err := c.Names.openPath(root, node)
			if err == nil {
				_ = unix.Close(fd)
			} else if !errors.Is(err, unix.ESTALE) && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EPERM) {
				return fmt.Errorf("expire the name of %v: %w", c.FID(node), err)
			}
		}
		return nil
	})
}

// replaceAmbiguous makes the kernel give up the inodes that may have several valid names. Their open files then fail with EIO, and a lookup
// gets a new inode.
//
// Only a LOOKUP that finds the node with another generation does both (fuse_iget in Linux's fs/fuse/inode.c). Other replies leave the bad inode
// in the kernel's table, where each name finds it again for as long as another name or an open file keeps it. The LOOKUP is that of a handle
// of absentNode, so it waits for no directory's lock. The open then fails, and the kernel forgets the inode that it has just made.
func (p *Purge) replaceAmbiguous() error {
	c := p.cache
	root, err := c.useAnchor()
	if err != nil {
		return err
	}
	defer c.releaseAnchor()
	for node := range p.ambiguous {
		c.Inodes.countLookup(node)
		replies := &internalReplies{replaces: node}
		err := c.internal.run(replies, func() error {
			_, err := openByHandle(root, absentNode, unix.O_PATH)
			return err
		})
		if replies.lookups.Load() == 0 {
			return fmt.Errorf("expire the names of %v: %w", c.FID(node), err)
		}
	}
	return nil
}

// countLookup adds a reply with a node to its count, so that the kernel's FORGET of it takes no other reply's.
func (t *Inodes) countLookup(node uint64) {
	s := t.lock(node)
	defer s.mu.Unlock()
	e := s.nodes[node]
	e.lookups++
	s.storeLocked(node, e)
}

// all lists the nodes, and those of them whose names are ambiguous.
func (t *Inodes) all() (nodes []uint64, ambiguous map[uint64]bool) {
	ambiguous = map[uint64]bool{}
	for i := range t.shards {
		s := t.lock(uint64(i))
		for node, e := range s.nodes {
			nodes = append(nodes, node)
			if e.names.ambiguous() {
				ambiguous[node] = true
			}
		}
		s.mu.Unlock()
	}
	return nodes, ambiguous
}
