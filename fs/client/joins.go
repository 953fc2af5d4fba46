package client

// joins follows the handles of a file that have joined other writers: see Handle.Join. It is guarded by inode.mu.
type joins struct {
	// open counts the handles of the eviction epoch epoch. The MDT grants no write lock for those of an earlier one.
	open  int32
	epoch uint32
	// total counts all joins so far, and ended those after which the mount was seen to be the only writer. Every later
	// writer joins this mount.
	total, ended uint32
}

func (j *joins) add(epoch uint32) {
	if epoch > j.epoch {
		j.open = 0
		j.epoch = epoch
	}
	if epoch == j.epoch {
		j.open++
		j.total++
	}
}

func (j *joins) remove(epoch uint32) {
	if epoch == j.epoch {
		j.open--
	}
}

func (j *joins) needWriteLocks() bool { return j.open > 0 && j.total != j.ended }

// sharesMappings reports whether the pages that a handle reads need write locks.
func (h *Handle) sharesMappings() bool {
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	return h.in.joins.needWriteLocks() && h.epoch <= h.in.joins.epoch
}

// joinsSoFar comes before a request whose reply may show that the file has no other writer.
func (in *inode) joinsSoFar() uint32 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.joins.total
}

// endJoins follows such a reply. The pages are read under read locks again, unless a handle has joined since the request.
func (in *inode) endJoins(soFar uint32) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if soFar == in.joins.total {
		in.joins.ended = soFar
	}
}
