package metacache

import (
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/stats"
)

// This file gives locks up before other clients ask for them. A recall makes the other client wait for two messages, while a lock that is given
// up goes back in a batch. A wrong guess costs requests only.

const (
	// newFileAge is the age up to which the recall of a file's lock shows that others wait for this client's new files.
	newFileAge = time.Second
	// seriesGap is the longest pause within a series of recalls, and seriesMin the length from which locks are given up.
	seriesGap = 250 * time.Millisecond
	seriesMin = 4
	// For each recall of a series, givenUpPerRecall more entries are given up, givenUpMax at most at a time. Fetching 32 entries again takes about
	// as long as one recall.
	givenUpPerRecall = 32
	givenUpMax       = 8192
)

// removalBits are recalled together only when an inode loses its last name, or the MDT is short of memory.
const removalBits = ldlm.Lookup | ldlm.Layout

// NextUse is what other clients are expected to do with a file as soon as its writer has closed it.
type NextUse uint8

// The uses.
const (
	UnknownUse NextUse = iota
	// ReadNext: the close is reported at once.
	ReadNext
	// RemovedNext: the file's locks are given up too.
	RemovedNext
)

// sharing is what recalls have shown about the work of other clients.
type sharing struct {
	mdts    *lmv.Table
	inodes  *inodeTable
	inUse   func(fid.FID) bool
	givenUp *stats.Counter
	// The directories in which others remove or rename cached names, read this client's new files, and remove these.
	losingNames, newFilesRead, newFilesRemoved recentSet

	mu     sync.Mutex
	series series // guarded by mu
}

func (s *sharing) init(mdts *lmv.Table, inodes *inodeTable, inUse func(fid.FID) bool) {
	s.mdts = mdts
	s.inodes = inodes
	s.inUse = inUse
	s.givenUp = new(stats.Counter)
}

// NextUse is what to expect for a new file in a directory.
func (c *Cache) NextUse(dir fid.FID) NextUse {
	switch {
	case c.sharing.newFilesRemoved.has(dir.Ino()):
		return RemovedNext
	case c.sharing.newFilesRead.has(dir.Ino()):
		return ReadNext
	}
	return UnknownUse
}

// recall is the recall of some bits of one entry of a directory.
type recall struct {
	dir  uint64
	name string
	bits ldlm.Bits
	// created says that this client has created the entry, and isDir that it is a directory.
	created, isDir bool
}

// series is the recalls that have followed each other without a pause.
type series struct {
	last   time.Time
	length int
	// dirs is by a hash of the directory and the kind of recall.
	dirs [256]losses
}

// losses is one directory's part of a series.
type losses struct {
	// first is the recall that later ones must resemble, and left how many of the directory's entries have not been given up yet.
	first recall
	left  int
}

// step notes a recall in a directory of count cached entries. It returns how many more of these to give up, and a bound on the total, which
// includes the entries of subdirectories. A directory's turn comes when two different names have lost the same bits.
func (s *series) step(now time.Time, r recall, count int) (entries, total int) {
	if now.Sub(s.last) > seriesGap {
		*s = series{}
	}
	s.last = now
	s.length++
	slot := Mix(r.dir) + uint64(r.bits)
	if r.isDir {
		slot++
	}
	l := &s.dirs[slot%uint64(len(s.dirs))]
	like := r
	like.name = l.first.name
	if like != l.first {
		*l = losses{r, count}
	}
	if r.name == l.first.name || s.length < seriesMin {
		return 0, 0
	}
	total = min(s.length*givenUpPerRecall, givenUpMax)
	entries = min(l.left, total)
	l.left -= entries
	return entries, total
}

// recalled notes that another client wants bits of an inode. It is called before they are revoked, and does not wait.
func (s *sharing) recalled(f fid.FID, bits ldlm.Bits) {
	n := s.inodes.find(f)
	if n == nil {
		return
	}
	now := time.Now()
	dir, count := s.inodes.dirs.parent(n)
	n.mu.Lock()
	r := recall{dir: dir, bits: bits, created: n.createdMsec != 0, isDir: n.attr.IsDir()}
	if len(n.names) > 0 {
		r.name = n.names[len(n.names)-1].entry.name
	}
	isNew := now.Sub(time.UnixMilli(n.createdMsec)) < newFileAge
	n.mu.Unlock()
	if bits&removalBits == removalBits {
		r.bits = ldlm.Full
	}
	if count == 0 || (r.isDir && r.bits != ldlm.Full) {
		return
	}
	if isNew && bits&ldlm.Lookup != 0 {
		s.newFilesRemoved.add(dir)
	} else if isNew && bits == ldlm.DOM {
		s.newFilesRead.add(dir)
	}
	s.mu.Lock()
	entries, total := s.series.step(now, r, count)
	s.mu.Unlock()
	list := s.collect(nil, &r, s.inodes.dirs.rotate(dir, entries), &total)
	s.givenUp.Add(int64(len(list)))
	s.mdts.Of(f).Locks.GiveUp(list)
}

// collect appends the locks of those inodes that are likely to be recalled as r was, and counts *left down for each inode that it looks at.
// Files that are open stay. Directories keep all but UPDATE: one may be a working directory, which follows a rename only if LOOKUP is recalled.
func (s *sharing) collect(list []lockcache.Part, r *recall, inodes []*inode, left *int) []lockcache.Part {
	*left -= len(inodes)
	for _, n := range inodes {
		n.mu.Lock()
		isDir, created := n.attr.IsDir(), n.createdMsec != 0
		n.mu.Unlock()
		switch {
		case isDir && r.isDir:
			list = append(list, lockcache.Part{Res: ldlm.InodeRes(n.fid), Bits: ldlm.Update})
			list = s.collect(list, r, s.inodes.dirs.rotate(n.fid.Ino(), *left), left)
		case !isDir && (created == r.created || r.isDir) && !s.inUse(n.fid):
			list = append(list, lockcache.Part{Res: ldlm.InodeRes(n.fid), Bits: r.bits})
		}
	}
	return list
}
