package writeback

import (
	"bytes"
	"cmp"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/wire"
)

const (
	// delay is the age at which a change is sent, and openDelay that of the create of a file which is still being written. Both leave time to
	// arrive within a second.
	delay     = 500 * time.Millisecond
	openDelay = 750 * time.Millisecond
	// untilCloseDelay replaces both under Options.UntilClose. It leaves time to arrive within half a second.
	untilCloseDelay = 400 * time.Millisecond
	// batchBytes leaves room in a request's body for what a replay adds.
	batchBytes = wire.BodyMax - 8<<10
	// changeBytes is the most that a change and its caller take of a request besides their strings, with its cookie in a replay.
	changeBytes = 184
	// weightMax is the most that one change weighs, and so the most bytes of a file that the cache keeps.
	weightMax = 128 << 10
)

// origin is who has made a change. Supplementary groups are left out: no change that depends on them is deferred.
type origin struct {
	uid, gid, umask uint32
	caps            attr.Caps
	claims          attr.Claims
}

func originOf(who *mdc.Caller) origin {
	return origin{who.UID, who.GID, who.Umask, who.Caps, who.Claims &^ attr.ClaimGroupsUnknown}
}

// owner is the origin of changes that the kernel has permitted at an open.
func (n *inode) owner() origin { return origin{uid: n.attr.UID, gid: n.attr.GID} }

// change is one deferred operation. Its fields are those of wirepb.Change.
type change struct {
	kind                          wire.ChangeKind
	by                            origin
	job                           []byte
	time, written                 time.Time
	n, dir, toDir, replaced       *inode
	name, toName                  string
	mode, flags, offset, uid, gid uint32
	atime, mtime                  attr.Time
	value, layout                 []byte
	// weight is the bytes that it may charge, or that it keeps in memory.
	weight int
	// unfinished says that it creates a file which has not been closed. logged keeps it from becoming void.
	unfinished, logged bool
	// unnamed says that it creates a large file, whose inode the MDT has. blockers counts the requests and write-backs of that file which
	// must end before it is sent.
	unnamed  bool
	blockers int
}

func (c *change) size() int {
	return changeBytes + len(c.job) + len(c.name) + len(c.toName) + len(c.value)
}

// log is a ring of changes, numbered from 1. Those up to acked are stored or lost, and those up to sent are on their way.
type log struct {
	// ring is nil until the first change, so that an idle mount stays small.
	ring              *[wire.AllowanceInodes]change
	acked, sent, last uint64
	// demanded is the newest change that somebody waits for, discarded the newest that must not be sent.
	demanded, discarded uint64
	// weight is that of all changes, and unsent the size of those behind sent.
	weight, unsent int
	// untilClose is Options.UntilClose.
	untilClose bool
}

// isDue reports whether a change has reached one of the delays.
func (l *log) isDue(c *change, delay time.Duration, now time.Time) bool {
	if l.untilClose {
		delay = untilCloseDelay
	}
	return now.Sub(c.time) >= delay
}

func (l *log) at(number uint64) *change { return &l.ring[number%uint64(len(l.ring))] }

func (l *log) len() int { return int(l.last - l.acked) }

func (l *log) full() bool { return l.len() == len(l.ring) || l.weight+weightMax > wire.AllowanceBytes }

// fillsBatch reports whether more is unsent than a batch takes.
func (l *log) fillsBatch() bool { return l.last-l.sent > wire.BatchChangesMax || l.unsent > batchBytes }

func (l *log) add(c *change) {
	if l.ring == nil {
		l.ring = new([wire.AllowanceInodes]change)
	}
	l.last++
	*l.at(l.last) = *c
	l.weight += c.weight
	l.unsent += c.size()
	for _, n := range [...]*inode{c.n, c.dir, c.toDir, c.replaced} {
		if n != nil {
			n.changed = l.last
		}
	}
	for _, dir := range [...]*inode{c.dir, c.toDir} {
		if dir != nil {
			dir.listed = l.last
		}
	}
}

// dropContent makes an unsent create that of an unnamed inode.
func (l *log) dropContent(c *change) {
	l.unsent -= len(c.value)
	c.unnamed = true
	c.value = nil
	c.layout = nil
	c.written = time.Time{}
}

// cut returns the number of the last change that is to be sent now, sent for none. A batch ends before a file that is still being written, so
// that a name arrives with its bytes.
func (l *log) cut(now time.Time) uint64 {
	end := l.sent
	if end == l.last || (l.demanded <= end && !l.fillsBatch() && !l.isDue(l.at(end+1), delay, now)) {
		return end
	}
	var layout []byte
	for size := 0; end < min(l.last, l.sent+wire.BatchChangesMax); end++ {
		c := l.at(end + 1)
		size += c.size()
		if c.layout != nil && !bytes.Equal(c.layout, layout) {
			size = size + len(c.layout)
			layout = c.layout
		}
		if c.blockers > 0 {
			break
		}
		isFull := size > batchBytes && end > l.sent
		canWait := c.unfinished && l.demanded <= end && !l.isDue(c, openDelay, now)
		if isFull || canWait {
			break
		}
	}
	return end
}

// take marks the changes up to end as sent, and appends them to batch.
func (l *log) take(end uint64, batch []*change) []*change {
	for ; l.sent < end; l.sent++ {
		batch = append(batch, l.at(l.sent+1))
		l.unsent -= l.at(l.sent + 1).size()
	}
	return batch
}

// unstored returns the inodes of the first and the last change in the log that alter a name, bytes or attributes, or nil. The loss of
// an access time, or of an open or close that is only counted, is none that users are told of.
func (l *log) unstored() (first, last *inode) {
	for number := max(l.acked, l.discarded) + 1; number <= l.last; number++ {
		if c := l.at(number); c.kind != wire.ChangeAccess && c.kind != wire.ChangeOpen && c.kind != wire.ChangeClose {
			first = cmp.Or(first, c.n)
			last = c.n
		}
	}
	return first, last
}
