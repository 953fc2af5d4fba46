package coherence

import (
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fusefs/internal/ledger"
	"github.com/strakefs/strake/internal/takeover"
)

// This file passes what is known of the kernel from one process to the next: see package takeover.

// load fills the table from a ledger, in which it records its changes from then on.
func (t *Inodes) load(l *ledger.Ledger) {
	for i := range t.shards {
		s := &t.shards[i]
		s.ledger = &l.Nodes[i]
		for slot, r := range s.ledger.All() {
			s.nodes[r.Number] = inode{
				owner: attr.Ownership(r.Owner), lookups: r.Lookups, file: r.File, dir: r.Dir, slot: slot, names: nameHistory{r.Name, r.OtherNames},
			}
			if r.Dir {
				t.directories.byNode[r.Number] = directory{revivals: uint32(r.Revivals)}
			}
		}
	}
}

// storeLocked sets a node's entry, and returns its record in the ledger, if it has one.
func (s *inodeShard) storeLocked(node uint64, e inode) *ledger.Node {
	if e.slot == 0 {
		e.slot = s.ledger.Take()
	}
	s.nodes[node] = e
	r := s.ledger.At(e.slot)
	if r != nil {
		r.Lookups = e.lookups
		r.Owner = uint64(e.owner)
		r.File = e.file
		r.Dir = e.dir
		r.Name = e.names.last
		r.OtherNames = e.names.others
		r.Number = node
	}
	return r
}

// Takeover is a Cache as the predecessor or the successor of another.
type Takeover struct{ Cache *Cache }

// Export adds to a state what the ledger lacks. Precondition: no request is served any more.
func (k Takeover) Export(state *takeover.Kernel) {
	c := k.Cache
	state.UnseenReaders = c.unseen.exist.Load()
	state.Directories = map[uint64]takeover.Directory{}
	t := &c.Inodes.directories
	t.mu.Lock()
	defer t.mu.Unlock()
	for node, d := range t.byNode {
		state.Directories[node] = takeover.Directory{Parent: d.at.parent, Name: d.at.name, Removed: d.dead}
	}
}

// Inherit takes a predecessor's Export, before any request is served.
func (k Takeover) Inherit(state *takeover.Kernel) {
	c := k.Cache
	c.unseen.exist.Store(state.UnseenReaders)
	t := &c.Inodes.directories
	t.mu.Lock()
	defer t.mu.Unlock()
	for node, was := range state.Directories {
		d := t.byNode[node]
		d.at = dirName{was.Parent, was.Name}
		d.dead = was.Removed
		t.byNode[node] = d
		if was.Parent != 0 {
			t.byName[d.at] = node
		}
	}
}

// CausesRequests reports whether a thread of this process may be waiting for its own mount.
func (k Takeover) CausesRequests() bool { return k.Cache.internal.count.Load() > 0 }

// ContinuesCall reports whether a request may belong to a system call of which this process has served an earlier one, and remembers something that
// a successor would lack: the lock of a split append, or the failure that a truncate rolls back.
func (k Takeover) ContinuesCall(h *fuse.InHeader) bool {
	p := &k.Cache.Pages
	if h.Opcode == opSetattr {
		if _, failed := p.failedWrites.byHandle.Load((*fuse.SetAttrIn)(unsafe.Pointer(h)).Fh); failed {
			return true
		}
	}
	p.appends.mu.Lock()
	defer p.appends.mu.Unlock()
	return p.appends.byNode[h.NodeId] != nil
}

// HoldWrite lets drops go around the page that a held WRITE may keep locked, until release is called.
func (k Takeover) HoldWrite(in *fuse.WriteIn) (release func()) {
	p := &k.Cache.Pages
	if in.WriteFlags&(fuse.WRITE_CACHE|fuse.WRITE_LOCKOWNER) != 0 {
		return func() {}
	}
	node, pending := in.NodeId, p.writes.begin(in, &WritePlan{Paged: true})
	return func() { p.writes.end(node, pending) }
}

// RefuseWrite comes before the failure of a WRITE whose handle is lost. The kernel may keep its bytes in the page cache.
func (k Takeover) RefuseWrite(in *fuse.WriteIn) {
	if in.WriteFlags&fuse.WRITE_LOCKOWNER == 0 {
		k.Cache.Pages.dropRefused(in.NodeId, extent.Extent{Start: in.Offset, End: in.Offset + uint64(in.Size)})
	}
}
