package model

import "slices"

// This file has the steps of the coordinator. A request runs and is replied to in one step. A late reply is like a late
// next step of the coordinator, and a lost reply like a stray request.

func (m *model) sendToAll(w *world, op int, kind requestKind) {
	for mdt := range mdtCount {
		if m.ops[op].involves(mdt) {
			w.ops[op].sent[mdt] = kind
		}
	}
}

func (m *model) excludes(a, b operation) bool {
	if a.movesDirectory() && b.movesDirectory() && m.follows(movesAreQueued) {
		return true
	}
	return a.sharesRecord(b) && m.follows(sharersAreQueued)
}

func (m *model) begin(w *world, op int) bool {
	if w.ops[op].phase != queued {
		return false
	}
	for other := range w.ops {
		if w.ops[other].phase == preparing && m.excludes(m.ops[op], m.ops[other]) {
			return false
		}
	}
	w.ops[op].phase = preparing
	m.sendToAll(w, op, prepareRequest)
	return true
}

func (w *world) sentRequest(op, mdt int) request {
	return request{kind: w.ops[op].sent[mdt], session: w.links[mdt].session, op: int8(op)}
}

// deliver runs the request that an operation has sent to a participant.
func (m *model) deliver(w *world, op, mdt int) bool {
	o, p, q := &w.ops[op], &w.mdts[mdt], w.sentRequest(op, mdt)
	if !w.links[mdt].isUp() || !m.execute(w, mdt, q) {
		return false
	}
	switch {
	case q.kind == applyRequest && p.committed.applied < o.numbers[mdt]: // The reply waits for the commit.
	case q.kind != prepareRequest:
		o.sent[mdt] = noRequest
	case o.phase == cancelling:
		o.sent[mdt] = releaseRequest
	default:
		o.sent[mdt] = noRequest
		o.prepared[mdt] = true
		o.isRefused = o.isRefused || !m.ops[op].allowedOn(mdt, &p.published.records)
	}
	return true
}

func (m *model) decide(w *world, op int) bool {
	o := &w.ops[op]
	if o.phase != preparing || o.awaitsReply() {
		return false
	}
	if o.isRefused {
		truth, _ := m.truth(w)
		w.hasWrongReply = m.ops[op].allowedOn(everywhere, &truth)
		m.release(w, op, refusing)
		return true
	}
	decision := crossOp{phase: published}
	for mdt := range mdtCount {
		if m.ops[op].involves(mdt) {
			decision.numbers[mdt] = w.lastNumber(mdt) + 1
		}
	}
	*o = decision
	if !m.follows(applyAwaitsDecisionCommit) {
		m.sendToAll(w, op, applyRequest)
	}
	return true
}

func (w *world) lastNumber(mdt int) (last int8) {
	for op := range w.ops {
		last = max(last, w.ops[op].numbers[mdt])
	}
	return last
}

func (m *model) commitDecisions(w *world) {
	for op := range w.ops {
		if w.ops[op].phase == published {
			w.ops[op].phase = committed
			w.takeEffect(op)
			m.sendToAll(w, op, applyRequest)
		}
	}
}

// release ends an undecided operation.
func (m *model) release(w *world, op int, next phase) {
	o := &w.ops[op]
	for mdt := range mdtCount {
		overtakes := o.sent[mdt] == prepareRequest && !m.follows(releaseAwaitsPrepare)
		if overtakes {
			w.abandon(op, mdt)
		}
		if o.prepared[mdt] || overtakes {
			o.sent[mdt] = releaseRequest
		}
	}
	*o = crossOp{phase: next, sent: o.sent}
}

// abandon makes a stray of an operation's request, if it has left the coordinator.
func (w *world) abandon(op, mdt int) {
	if q := w.sentRequest(op, mdt); q.kind != noRequest && w.links[mdt].isUp() {
		w.mdts[mdt].strays[op] = q
	}
}

// conclude ends a phase whose replies have all come.
func (m *model) conclude(w *world, op int) bool {
	o := &w.ops[op]
	mayEnd, next := !o.awaitsReply(), finished
	switch o.phase {
	case cancelling:
		mayEnd = mayEnd || (!m.follows(retryAwaitsRelease) && !slices.Contains(o.sent[:], prepareRequest))
		next = queued
	case committed:
		mayEnd = mayEnd || !m.follows(decisionsAreKept)
	case refusing:
	default:
		return false
	}
	for mdt := range mdtCount {
		w.abandon(op, mdt)
	}
	*o = crossOp{phase: next, numbers: o.numbers}
	return mayEnd
}

// recoveryFor makes the first request of a new session, unless that has to wait for a commit.
func (m *model) recoveryFor(w *world, mdt int) (q request, ok bool) {
	q = request{kind: recoveryRequest, session: session{starts: w.starts, serial: w.links[mdt].session.serial + 1}}
	for op := range w.ops {
		if w.ops[op].phase == published && m.ops[op].involves(mdt) && m.follows(recoveryAwaitsDecisionCommit) {
			return request{}, false
		}
		q.decisions[op] = w.ops[op].sent[mdt] == applyRequest && m.follows(recoveryHasDecisions)
	}
	return q, true
}

func (m *model) reconnect(w *world, mdt int) bool {
	q, ok := m.recoveryFor(w, mdt)
	if !ok || !w.links[mdt].isBroken {
		return false
	}
	for op := range w.ops {
		o := &w.ops[op]
		if o.phase == preparing && m.ops[op].involves(mdt) && m.follows(recoveryCancels) {
			m.release(w, op, cancelling)
		}
		if o.phase == cancelling || o.phase == refusing { // The recovery request releases this participant.
			o.sent[mdt] = noRequest
		}
	}
	w.links[mdt] = link{session: q.session, recovery: q}
	return true
}

func (m *model) deliverRecovery(w *world, mdt int) bool {
	l := &w.links[mdt]
	if l.isBroken || !m.execute(w, mdt, l.recovery) {
		return false
	}
	for op, isSent := range l.recovery.decisions {
		if isSent {
			w.ops[op].sent[mdt] = noRequest
		}
	}
	l.recovery = request{}
	return true
}
