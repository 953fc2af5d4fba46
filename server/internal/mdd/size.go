package mdd

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// SizeReport is what a client knows of a file's size and times.
type SizeReport struct {
	// Valid says which of Size (with Blocks), Atime and Mtime count. BlocksAt orders statements about blocks.
	Valid                  attr.Valid
	Size, Blocks, BlocksAt uint64
	// SetattrGen is the file's setattr generation as the client knows it.
	SetattrGen uint32
	// MtimeAgeNs is how long before the report the last write was, 0 if unknown. Received is the report's time on the MDT's clock.
	MtimeAgeNs             int64
	Atime, Mtime, Received attr.Time
}

// Recount is a file's blocks as OSTs have counted them after a restart, and their blocks_at; zero for none.
type Recount struct{ Blocks, At uint64 }

// WriterState is the part that a report's sender has among the file's present writers.
type WriterState struct {
	// Writer: the sender was a writer until this report. Last: it has now stopped being one, and no other is left.
	Writer, Last bool
	// SizeComplete: no writer has left with bytes unaccounted for, so the reports have the file's size. MultipleWriters: there was more than one
	// writer, so the size is the greatest reported.
	SizeComplete, MultipleWriters bool
	// Reported: a present writer has stated a size. BlocksAt is that of the newest blocks stated.
	Reported bool
	BlocksAt uint64
	// Swapped stamps the last exchange of the file's data with another file's.
	Swapped record.Stamp
	Recount Recount
}

// reportTimes moves the times. Between reports mtime only grows, since writers report in any order. A time that utimes has chosen
// is moved only by a report that follows its setattr generation or is of a later write, and by the first one also back. An mtime that is the ctime was not
// chosen: there a later write counts, as it does for a stat that glimpses, though its writer has not heard of the generation.
func (t *Txn) reportTimes(n *record.Inode, r *SizeReport) {
	follows, chosen := r.SetattrGen == n.SetattrGen, n.Mtime != n.Ctime
	if r.Valid.Has(attr.ValidMtime) && (follows || !chosen || t.writtenLater(n, r)) {
		if (chosen && n.State&record.StateMtimeSet != 0) || n.Mtime.Compare(r.Mtime) < 0 {
			n.Mtime = r.Mtime
			n.State &^= record.StateMtimeSet
		}
		n.Ctime = n.Ctime.Later(r.Mtime)
	}
	r.ApplyAtime(n)
}

// writtenLater reports whether the write that r tells of came after n's mtime was last set, though its writer has not heard of that change. An mtime
// that utimes has chosen must not yield to a client whose clock is ahead, so there the age of the write has to confirm it on this host's clock.
func (t *Txn) writtenLater(n *record.Inode, r *SizeReport) bool {
	asOf := t.NS.Mtimes.AsOf(n)
	if r.Mtime.Compare(asOf) <= 0 {
		return false
	}
	written := time.Unix(r.Received.Sec, int64(r.Received.Nsec)).Add(-time.Duration(r.MtimeAgeNs))
	ageConfirms := r.MtimeAgeNs > 0 && attr.TimeOf(written).Compare(asOf) > 0
	return n.Mtime == asOf || ageConfirms
}

// ApplyAtime moves n's access time to that of a report, and reports whether it has changed. Reports come in any order, so it goes back only from
// a time that utimes has put into the future.
func (r *SizeReport) ApplyAtime(n *record.Inode) bool {
	at := r.Atime
	switch {
	case !r.Valid.Has(attr.ValidAtime) || at.Nsec >= 1e9 || at == n.Atime:
		return false
	case r.SetattrGen != n.SetattrGen && at.Compare(n.Ctime) <= 0: // The read may have come before utimes.
		return false
	case at.Compare(n.Atime) < 0 && n.Atime.Compare(r.Received) <= 0:
		return false
	}
	n.Atime = at
	return true
}

// ApplyReport moves n's size and times to those of a report, and reports whether anything changed; the caller puts n. The size becomes valid
// once no other client has bytes that it does not count. Of several writers each reports the size it saw last, and the greatest is right
// unless one has truncated the file.
func (t *Txn) ApplyReport(n *record.Inode, r *SizeReport, st WriterState) (changed bool) {
	was := n.Attr
	if c := st.Recount; c.At != 0 && r.BlocksAt <= c.At && r.Blocks != c.Blocks {
		st.SizeComplete = false // The writer's blocks predate the recount.
	}
	switch {
	case st.Last && n.AllOnMDT(&t.tmpl): // The MDT has all the bytes, whoever wrote them.
		n.Size = uint64(n.Data().Size)
		n.Blocks = 0
		n.SizeValid = true
	case r.Valid == 0 && r.BlocksAt != 0: // A recount.
		n.SizeValid = n.SizeValid && r.Blocks == n.Blocks
	case !r.Valid.Has(attr.ValidSize) || r.Size > attr.SizeMax:
	case !n.SizeValid && !st.Writer: // The sender is no writer, so its size is outdated.
	case !n.SizeValid && st.MultipleWriters:
		if r.Size >= n.Size || !st.Reported {
			n.Size = r.Size
		}
		if r.BlocksAt >= st.BlocksAt {
			n.Blocks = r.Blocks
		}
		n.SizeValid = st.Last && st.SizeComplete
	case !n.SizeValid:
		n.Size = r.Size
		n.Blocks = r.Blocks
		n.SizeValid = st.Last && st.SizeComplete
	case r.Size != n.Size, r.Blocks != n.Blocks:
		// A writer that this target does not know: its open was lost with a crash. What it wrote is on the OSTs, so they
		// are asked from now on.
		n.SizeValid = false
	}
	if r.Mtime.Nsec < 1e9 && r.Atime.Nsec < 1e9 {
		t.reportTimes(n, r)
	}
	n.NoteReport(&was)
	return n.Attr != was
}
