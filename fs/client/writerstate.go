package client

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/wire"
)

// writerState says what this mount may do to a file in use.
//
//	writerNone ─open or truncate─▶ writerActive ◀─STEP_DOWN, RESUME─▶ writerIdle
//	writerActive, writerIdle ─last report─▶ writerLeft ─open or truncate─▶ writerActive
type writerState uint8

const (
	// writerNone: the mount has not been a writer, or has yet to get the reply that makes it one.
	writerNone writerState = iota
	writerActive
	// writerIdle: other clients may rely on the file's size, so a change has to send RESUME first.
	writerIdle
	// writerLeft: the report that ends its part is queued, or has its reply.
	writerLeft
)

// quietTime is how long after its last change a writer refuses to step down, unless it has closed the file since.
const quietTime = time.Second

// writerRole is a mount's part as a writer of one file. It is guarded by inode.mu.
type writerRole struct {
	state writerState
	// sole says that the file has had no other writer since this mount opened it for writing, not even an idle one.
	sole bool
	// handedOver says that the mount has changed nothing since a hand-over has taken the size.
	handedOver bool
	// changes counts the calls under way that may change the file or make the mount a writer.
	changes int32
	// ticket proves the role to an MDT that was started again.
	ticket uint64
	// changedAt is when the last change began, zero if there was none since the last close(2).
	changedAt attr.Time
}

// counted reports whether the MDT counts the mount among the file's writers until a further report.
func (w *writerRole) counted() bool { return w.state == writerActive || w.state == writerIdle }

// become notes the MDT's reply to an open for writing or a truncate.
func (w *writerRole) become(ticket uint64) {
	w.state = writerActive
	w.ticket = ticket
	w.handedOver = false
}

// resumed notes the reply to a RESUME.
func (w *writerRole) resumed() {
	w.handedOver = false
	if w.state == writerIdle {
		w.state = writerActive
	}
}

// leave notes that the last report is queued.
func (w *writerRole) leave() {
	w.state = writerLeft
	w.changedAt = attr.Time{}
}

// isQuiet reports whether the mount is neither changing the file nor likely to go on at once.
func (w *writerRole) isQuiet(now time.Time) bool {
	sinceChange := now.Sub(time.Unix(w.changedAt.Sec, int64(w.changedAt.Nsec)))
	return w.changes == 0 && sinceChange.Abs() >= quietTime
}

// stepDown returns the reply to a STEP_DOWN. open says that the file has handles. Precondition: the writer is quiet,
// and nothing is dirty.
func (w *writerRole) stepDown(open bool) wire.Writers {
	switch w.state {
	case writerNone:
		return wire.WritersActive
	case writerLeft:
		return wire.WritersNone
	}
	w.state = writerIdle
	if open {
		return wire.WritersIdle
	}
	return wire.WritersNone
}
