package coherence

import (
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"golang.org/x/sys/unix"
)

// This file lets a long listing free the kernel's inodes behind it. Otherwise the kernel keeps a KiB for each file until memory is short, and the
// unmount has to free them all. Pruning is only a hint, so Lacks asks the kernel what it has done.
//
// The kernel distrusts the attributes in a reply if it has freed any inode since the request, and asks for each of them again. So inodes are freed
// many at a time, while the listing waits.

const (
	// notifyPrune drops the unused dentries of nodes, as memory pressure does: count(4) 0(12) node(8)...
	notifyPrune = 9
	// pruneMinor is the first FUSE protocol version with notifyPrune.
	pruneMinor = 45
	// pruneBatch is how many nodes are freed together. That spoils one reply of about 400 entries.
	pruneBatch = 16384
	// pruneWait bounds a listing's wait for a batch.
	pruneWait = 200 * time.Millisecond
)

// unusedNodes holds up to two batches. Further nodes are left to the kernel.
type unusedNodes struct {
	mu   sync.Mutex
	list []uint64 // guarded by mu
}

// Unused notes a file for Prune.
func (n *Names) Unused(file fid.FID) {
	u := &n.unused
	u.mu.Lock()
	defer u.mu.Unlock()
	if n.features.has(featurePrune) && len(u.list) < 2*pruneBatch {
		u.list = append(u.list, n.Node(file))
	}
}

// Lacks reports whether the kernel has no inode of a file, after it has applied the replies that let it cache one. cachedAt is when the last of
// those was made. Later listings are not waited for: a fast one nearly always has a reply pending, and would keep the client's cache from shrinking.
func (n *Names) Lacks(file fid.FID, cachedAt time.Time) bool {
	if !n.features.has(featurePrune) {
		return false
	}
	node := n.Node(file)
	n.replies.await(n.proc, func(r pendingReply) bool { return pick(r.listing, !r.began.After(cachedAt), r.node == node) })
	return errors.Is(n.conn.invalidate(node, -1, 0), unix.ENOENT)
}

// takeBatch returns nil until there is a whole one.
func (u *unusedNodes) takeBatch() (nodes []uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.list) >= pruneBatch {
		nodes = u.list
		u.list = nil
	}
	return nodes
}

// Prune asks the kernel to free the unused files, if there are enough. It may block, so a READDIRPLUS calls it before ReplyListed.
func (n *Names) Prune() {
	nodes := n.unused.takeBatch()
	if nodes == nil {
		return
	}
	b := notification(notifyPrune, append([]uint64{0, 0}, nodes...)...)
	binary.NativeEndian.PutUint32(b[outHeaderSize:], uint32(len(nodes)))
	_, _ = n.notified(pruneWait, nil, func() error { return n.conn.send(b) }) // After a failure the kernel keeps them.
}
