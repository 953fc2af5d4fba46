package mdt

import (
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/target"
)

// handlesMax bounds the opens of one client; max_client_opens can lower it for new ones.
const handlesMax = 1 << 20

// openBound is max_client_opens, and how often it was met.
type openBound struct {
	most    atomic.Int64
	refused *stats.Refusals
}

func (b *openBound) init(o *Options) {
	b.most.Store(handlesMax)
	o.Stats.Number("mdt."+o.Name+".max_client_opens", "Opens of one client, at most.", &b.most, stats.Range{Min: 1024, Max: handlesMax})
	b.refused = stats.NewRefusals(o.Stats, o.Log, "mdt."+o.Name+".refused_opens", "Opens refused because the client has too many.")
}

// handle is one open of one client.
type handle struct {
	fid   fid.FID
	flags uint32
	// uid and gid are who has opened it.
	uid, gid uint32
}

// export is what the MDT keeps for one client: its opens and its sequences. The files it writes are in the open table.
type export struct {
	mu      sync.Mutex
	handles map[uint64]handle    // guarded by mu
	folders map[fid.FID]int      // open folders, how often; guarded by mu
	last    uint64               // the newest handle; guarded by mu
	seqs    []*seqUse            // guarded by mu
	writing map[fid.FID]struct{} // files this client is a writer of; guarded by mu

	// reading counts the opens that may read, of all but folders. seen is by fileset: see see. guarded by mu
	reading     map[fid.FID]int
	seen        map[fid.FID]string
	limitedJobs limitedJobs
	// locks is the client in the namespace; nil for exports that are no mounts. sent are the locks that went with answers.
	locks *lockd.Client
	sent  sentGrants
	// holder is nil until the client asks for a delegation. keptSeq is the delegated sequence in use, and guarded by mu.
	holder  atomic.Pointer[inodeHolder]
	keptSeq *seqUse
	// reissue is the list that the client is fetching, or nil. keyGeneration is the oldest whose key it needs, as it has told this start.
	reissue       atomic.Pointer[reissueList]
	keyGeneration atomic.Uint32
	// batchRefused says that the replay of a batch has failed.
	batchRefused atomic.Bool
	// programs is the MDT's, and hears of every handle.
	programs *programs
	// peer is the target's side of this export.
	peer *target.Export
	// repairedAt is when a report of this client last led to a repair, in nanoseconds of the MDT's clock.
	repairedAt atomic.Int64
	// nid is where the client is, as records of changes have it.
	nid atomic.Pointer[[]byte]
}

// newExport gives a new export its state.
func (h *Handler) newExport(x *target.Export) {
	s := &export{
		handles: map[uint64]handle{}, folders: map[fid.FID]int{}, writing: map[fid.FID]struct{}{}, reading: map[fid.FID]int{},
		programs: &h.programs, peer: x,
		// Handles of an earlier start of the target are none of this one.
		last: uint64(h.o.Clock().UnixNano()) << 1 >> 21 << 20,
	}
	if x.Kind == rpc.KindClient {
		s.locks = h.ldlm.Join(x.Peer)
		s.locks.MapUser = x.MapUser
	}
	h.seqMu.Lock()
	s.seqs = h.restored[x.UUID]
	delete(h.restored, x.UUID)
	h.seqMu.Unlock()
	x.State = s
	h.oldHolders.join(s)
}

// addHandle makes a handle; the open is counted in the open table by the caller.
func (s *export) addHandle(h handle, dir bool, most int64) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if int64(len(s.handles)) >= most {
		return 0, status.Errorf(status.NoMemory, "mdt: the client has %d files open", len(s.handles))
	}
	for s.last++; ; s.last++ { // One that was handed back may have any number.
		if _, taken := s.handles[s.last]; !taken {
			break
		}
	}
	s.handles[s.last] = h
	s.countLocked(h, dir)
	return s.last, nil
}

// countLocked counts a new handle.
func (s *export) countLocked(h handle, dir bool) {
	s.programs.count(s, h, 1)
	if dir {
		s.folders[h.fid]++
	} else if modeOf(h.flags)&permit.Read != 0 {
		s.reading[h.fid]++
	}
}

// restoreHandle makes a handle whose number the client names, unless the client has most handles; had says that it is there already. The open is
// counted by the caller.
func (s *export) restoreHandle(id uint64, h handle, dir bool, most int64) (had bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v, ok := s.handles[id]; ok {
		if v.fid != h.fid {
			return false, status.BadHandle
		}
		return true, nil
	}
	if int64(len(s.handles)) >= most {
		return false, status.Errorf(status.NoMemory, "mdt: the client has %d files open", len(s.handles))
	}
	s.handles[id] = h
	s.countLocked(h, dir)
	return false, nil
}

// handleOf finds a handle of f.
func (s *export) handleOf(id uint64, f fid.FID) (handle, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.handles[id]
	return v, ok && v.fid == f
}

// dropHandle forgets a handle of f and returns it; false if there is none.
func (s *export) dropHandle(id uint64, f fid.FID) (handle, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.handles[id]
	if !ok || v.fid != f {
		return handle{}, false
	}
	delete(s.handles, id)
	s.programs.count(s, v, -1)
	counts := s.folders
	if counts[f] == 0 && modeOf(v.flags)&permit.Read != 0 {
		counts = s.reading
	}
	if n := counts[f]; n > 1 {
		counts[f] = n - 1
	} else if n == 1 {
		delete(counts, f)
	}
	return v, true
}

// hasFolder reports whether the client has the folder open.
func (s *export) hasFolder(f fid.FID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.folders[f] > 0
}

func (s *export) setWriting(f fid.FID, on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if on {
		s.writing[f] = struct{}{}
	} else {
		delete(s.writing, f)
	}
}

// connected and disconnected give the namespace the connection that callbacks go to.
func (h *Handler) connected(x *target.Export, conn *rpc.Conn) {
	if s, ok := x.State.(*export); ok && s.locks != nil && conn != nil {
		nid := nidOf(conn.Address())
		s.nid.Store(&nid)
		s.locks.SetBatching(x.Features().Has(wire.FeatureSharing))
		s.locks.Connected(conn)
		h.callBack(s.sent.takeSlots())
	}
}

// address is the client's NID, nil before its first connection.
func (s *export) address() []byte {
	if nid := s.nid.Load(); nid != nil {
		return *nid
	}
	return nil
}

// nidOf is the field's form of a connection's address: the host and the kind of network. A client in this process is at "lo".
func nidOf(address string) []byte {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return []byte("0@lo")
	}
	return []byte(at.Addr().Unmap().String() + "@tcp")
}

func (h *Handler) disconnected(x *target.Export, conn *rpc.Conn) {
	if s, ok := x.State.(*export); ok && s.locks != nil && conn != nil {
		s.locks.Disconnected(conn)
	}
}

// evict ends the export of a client that does not give a lock back.
func (h *Handler) evict(cl *lockd.Client, why string) {
	for _, x := range h.target.Exports() {
		if s, ok := x.State.(*export); ok && s.locks == cl {
			h.target.Evict(x, why)
			return
		}
	}
}

// ExportGone implements target.Handler: it frees the client's locks and closes what it had open. A file that it was writing
// keeps its size unknown, since nobody can say what it had written.
func (h *Handler) ExportGone(x *target.Export) {
	s, ok := x.State.(*export)
	if !ok {
		return
	}
	h.oldHolders.leave(s)
	h.delegations.leave(s)
	s.mu.Lock()
	handles, writing := s.handles, s.writing
	s.handles, s.folders, s.writing = map[uint64]handle{}, map[fid.FID]int{}, map[fid.FID]struct{}{}
	s.mu.Unlock()
	for _, v := range handles {
		h.programs.count(s, v, -1)
	}
	h.lostWriters.leave(s, len(writing) > 0, &h.o)
	for f := range writing {
		// It may have written one copy and not the other. That is noted while it is a writer, or f could be marked in sync in between.
		pending := h.periods.NeedVerification(f)
		h.opens.evictWriter(f, s)
		if pending {
			h.healing.Wake(f, true)
		}
	}
	if s.locks != nil {
		s.locks.Gone()
	}
	for _, v := range handles {
		if err := h.closeEvicted(s, v); err != nil {
			h.log.Error("closing a file of a client that is gone", "target", h.o.Name, "fid", v.fid.String(), "err", err)
		}
	}
	h.forgetSequences(s)
}

// closeEvicted takes one open off an inode and removes it if it was the last and no name is left.
func (h *Handler) closeEvicted(s *export, v handle) error {
	o := h.ops.Own()
	defer o.End()
	o.By.NID = s.address()
	if err := o.Admit(h.life, mdop.Unthrottled); err != nil {
		return err
	}
	var n record.Inode
	lock := func(bits ldlm.Bits) error {
		o.Locks.Release()
		o.Locks.Reset()
		o.Locks.Child(v.fid, ldlm.EX, bits, false)
		if !o.Locks.Try(h.life) {
			if err := o.LockAll(h.life); err != nil {
				return err
			}
		}
		return o.Txn.Get(v.fid, &n)
	}
	err := lock(ldlm.Open)
	if err == nil && n.Nlink == 0 {
		err = lock(mdop.WriterBits)
	}
	if err != nil && !mdd.IsGone(err) && !mdd.IsDamaged(err) {
		return err
	}
	o.Begin()
	logClose(&o.Txn, v)
	if err := h.release(&o.Txn, v.fid); err != nil {
		return err
	}
	_, err = o.Publish()
	return err
}
