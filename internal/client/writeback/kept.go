package writeback

// keptDataMax bounds the bytes of clean files that stay in memory. inodeBytes is what a file counts for besides its bytes.
const (
	keptDataMax = 64 << 20
	inodeBytes  = 512
)

// keptData has the held files whose bytes the MDT has acknowledged. No other client can change them, so they are read back without a request.
// It is guarded by Cache.mu.
type keptData struct {
	// files are in the order of their coming. Some may have been released since.
	files []*inode
	bytes int
}

// add enters a file that is clean and closed, and frees the bytes of the oldest for which isSpare still reports that.
func (k *keptData) add(n *inode, isSpare func(*inode) bool) {
	if len(n.data) == 0 {
		return
	}
	if n.keptBytes == 0 {
		k.files = append(k.files, n)
	}
	k.bytes += cap(n.data) + inodeBytes - n.keptBytes
	n.keptBytes = cap(n.data) + inodeBytes
	for k.bytes > keptDataMax {
		oldest := k.files[0]
		k.files[0] = nil
		k.files = k.files[1:]
		k.bytes -= oldest.keptBytes
		oldest.keptBytes = 0
		if isSpare(oldest) { // Any other is added again when it is.
			oldest.data = nil
		}
	}
}
