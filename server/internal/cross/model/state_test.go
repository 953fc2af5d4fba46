package model

// This file has the model's state. It is comparable, so that the search can tell which states it has seen.

type world struct {
	mdts  [mdtCount]participant
	links [mdtCount]link
	ops   [crossCount]crossOp
	local localPhase
	// starts counts the coordinator's starts, and faults the faults so far.
	starts, faults int8
	// history has the operations that have taken effect, in order. No party knows it: it is what they are judged by.
	history      [crossCount + 1]int8
	historyCount int8
	// hasWrongReply says that a client got a result which history does not explain.
	hasWrongReply bool
}

type session struct{ starts, serial int8 }

// database is what an MDT stores as a participant. Only its own records change.
type database struct {
	records records
	applied int8
	session session
}

type participant struct {
	published, committed database
	prepared             [crossCount]bool
	awaitsRecovery       bool
	// strays are requests whose replies nobody awaits. Each may run at any time, or never.
	strays [strayCount]request
}

// The first places among the strays are those of the cross operations.
const (
	strayRecovery = crossCount + iota
	strayOfDeposed
	strayCount
)

type requestKind int8

const (
	noRequest requestKind = iota
	prepareRequest
	releaseRequest
	applyRequest
	recoveryRequest
)

type request struct {
	kind      requestKind
	session   session
	op        int8
	decisions [crossCount]bool // of a recoveryRequest
}

// link is the coordinator's connection to a participant.
type link struct {
	session session
	// isBroken says that nothing passes. The coordinator learns of that only when it reconnects.
	isBroken bool
	// recovery is the session's first request, until its reply.
	recovery request
}

func (l *link) isUp() bool { return !l.isBroken && l.recovery.kind == noRequest }

type phase int8

const (
	queued phase = iota
	preparing
	cancelling // It is queued again afterwards.
	refusing
	published
	committed
	finished
)

// crossOp is what the coordinator knows of a cross operation.
type crossOp struct {
	phase phase
	// sent has the request that is on its way to each participant.
	sent [mdtCount]requestKind
	// prepared has the participants that have replied with their records, and isRefused says that some of those forbid the operation.
	prepared  [mdtCount]bool
	isRefused bool
	numbers   [mdtCount]int8
}

func (o *crossOp) awaitsReply() bool { return o.sent != [mdtCount]requestKind{} }

// localPhase follows the local operation, whose reply comes before its commit.
type localPhase int8

const (
	localUnsent localPhase = iota
	localPublished
	localToReplay
	localEnded
)

func (w *world) takeEffect(op int) {
	w.history[w.historyCount] = int8(op)
	w.historyCount++
}

// loseLocal takes the local operation out of the history: its client has died with its MDT.
func (w *world) loseLocal() {
	before := *w
	clear(w.history[:])
	w.historyCount = 0
	for _, op := range before.history[:before.historyCount] {
		if op != localOp {
			w.takeEffect(int(op))
		}
	}
	w.local = localEnded
}
