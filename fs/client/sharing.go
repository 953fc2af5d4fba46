package client

import (
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/stats"
)

// This file gives locks up before other clients ask for them. A recall makes the other client wait for two messages, while a lock that is given
// up goes back in a batch. A wrong guess costs requests only.

const (
	// newFileAge is the age up to which the recall of a file's lock shows that others wait for this mount's new files.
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

// nextUse is what other clients are expected to do with a file as soon as its writer has closed it.
type nextUse uint8

const (
	unknownUse nextUse = iota
	// readNext: the close is reported at once.
	readNext
	// removedNext: the file's locks are given up too.
	removedNext
)

// sharing is what recalls have shown about the work of other clients.
type sharing struct {
	c       *Client
	givenUp *stats.Counter
	// The directories in which others remove or rename cached names, read this mount's new files, and remove these.
	losingNames, newFilesRead, newFilesRemoved hot

	mu     sync.Mutex
	series series // guarded by mu
}

func (s *sharing) init(c *Client, reg *stats.Registry, at string) {
	s.c = c
	s.givenUp = reg.Counter(at+"inodes_given_up", "Inodes whose locks were given up because others were recalling those of their directory one by one.")
}

// nextUse is what to expect for a new file in a directory.
func (s *sharing) nextUse(dir fid.FID) nextUse {
	switch {
	case s.newFilesRemoved.is(dir.Ino()):
		return removedNext
	case s.newFilesRead.is(dir.Ino()):
		return readNext
	}
	return unknownUse
}

// recall is the recall of some bits of one entry of a directory.
type recall struct {
	dir  uint64
	name string
	bits ldlm.Bits
	// created says that this mount has created the entry, and isDir that it is a directory.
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
	slot := mix(r.dir) + uint64(r.bits)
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
	n := s.c.nodes.find(f.Ino())
	if n == nil {
		return
	}
	now := time.Now()
	dir, count := s.c.nodes.dirs.parent(n)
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
	if count == 0 || r.isDir && r.bits != ldlm.Full {
		return
	}
	if isNew && bits&ldlm.Lookup != 0 {
		s.newFilesRemoved.mark(dir)
	} else if isNew && bits == ldlm.DOM {
		s.newFilesRead.mark(dir)
	}
	s.mu.Lock()
	entries, total := s.series.step(now, r, count)
	s.mu.Unlock()
	list := s.collect(nil, &r, s.c.nodes.dirs.rotate(dir, entries), &total)
	s.givenUp.Add(int64(len(list)))
	s.c.locks.GiveUp(list)
}

// collect appends the locks of those nodes that are likely to be recalled as r was, and counts *left down for each node that it looks at.
// Files that are open stay. Directories keep all but UPDATE: one may be a working directory, which follows a rename only if LOOKUP is recalled.
func (s *sharing) collect(list []lockcache.Part, r *recall, nodes []*node, left *int) []lockcache.Part {
	*left -= len(nodes)
	for _, n := range nodes {
		n.mu.Lock()
		isDir, created := n.attr.IsDir(), n.createdMsec != 0
		n.mu.Unlock()
		switch {
		case isDir && r.isDir:
			list = append(list, lockcache.Part{Res: ldlm.InodeRes(n.fid), Bits: ldlm.Update})
			list = s.collect(list, r, s.c.nodes.dirs.rotate(n.fid.Ino(), *left), left)
		case !isDir && (created == r.created || r.isDir) && !s.inUse(n.fid):
			list = append(list, lockcache.Part{Res: ldlm.InodeRes(n.fid), Bits: r.bits})
		}
	}
	return list
}

// inUse reports whether a file has a handle, or is being written back.
func (s *sharing) inUse(f fid.FID) bool {
	in := s.c.find(f.Ino())
	if in == nil {
		return false
	}
	defer s.c.put(in)
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.handles > 0 || in.writer
}
