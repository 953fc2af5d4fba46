package model

import "slices"

// This file has the steps of an MDT as a participant. Like all steps they report false if they cannot happen now, and
// the search then discards the world.

func (m *model) localMDT() int { return m.ops[localOp][0].key.mdt() }

// commit writes all that an MDT has published. On MDT 0 that includes decisions.
func (m *model) commit(w *world, mdt int) bool {
	w.mdts[mdt].committed = w.mdts[mdt].published
	if mdt == m.localMDT() && w.local == localPublished {
		w.local = localEnded
	}
	if mdt == coordinator {
		m.commitDecisions(w)
	}
	return true
}

func (m *model) isLocked(w *world, k key) bool {
	for op, isPrepared := range w.mdts[k.mdt()].prepared {
		if isPrepared && m.ops[op].locks(k) {
			return true
		}
	}
	return false
}

// mustWait reports whether a prepared operation has a lock that op needs on an MDT.
func (m *model) mustWait(w *world, op, mdt int) bool {
	needsRenameLock := m.ops[op].movesDirectory() && m.follows(movesTakeRenameLocks)
	for other, isPrepared := range w.mdts[mdt].prepared {
		if needsRenameLock && isPrepared && m.ops[other].movesDirectory() {
			return true
		}
	}
	return slices.ContainsFunc(m.ops[op], func(a access) bool { return a.isOn(mdt) && a.kind != walks && m.isLocked(w, a.key) })
}

func (m *model) isReplaying(w *world, mdt int) bool {
	return mdt == m.localMDT() && w.local == localToReplay
}

func (m *model) servesClients(w *world, mdt int) bool {
	waits := w.mdts[mdt].awaitsRecovery && m.follows(restartAwaitsRecovery)
	return !waits && !m.isReplaying(w, mdt)
}

func (m *model) refuses(p *participant, s session) bool {
	latest := p.published.session
	if s.starts != latest.starts {
		return s.starts < latest.starts && m.follows(earlierStartsAreRefused)
	}
	return s.serial < latest.serial && m.follows(earlierSerialsAreRefused)
}

// execute runs a request of a coordinator.
func (m *model) execute(w *world, mdt int, q request) bool {
	p := &w.mdts[mdt]
	if m.refuses(p, q.session) {
		return false
	}
	switch q.kind {
	case prepareRequest:
		return m.prepare(w, int(q.op), mdt)
	case applyRequest:
		return m.apply(w, int(q.op), mdt)
	case recoveryRequest:
		return m.recover(w, mdt, q)
	case releaseRequest:
		p.prepared[q.op] = false
		return true
	}
	return false
}

func (m *model) prepare(w *world, op, mdt int) bool {
	if m.mustWait(w, op, mdt) {
		return false
	}
	w.mdts[mdt].prepared[op] = true
	if m.follows(prepareCommits) {
		m.commit(w, mdt)
	}
	return true
}

func (m *model) apply(w *world, op, mdt int) bool {
	p, number := &w.mdts[mdt], w.ops[op].numbers[mdt]
	if number > p.published.applied+1 && m.follows(decisionsApplyInOrder) {
		return false
	}
	if number > p.published.applied || !m.follows(decisionsApplyOnce) {
		m.ops[op].applyOn(mdt, &p.published.records)
		p.published.applied = number
	}
	if m.follows(applyCommitsBeforeUnlock) {
		m.commit(w, mdt)
	}
	p.prepared[op] = false
	return true
}

func (m *model) recover(w *world, mdt int, q request) bool {
	if m.isReplaying(w, mdt) && m.follows(replaysPrecedeRecovery) {
		return false
	}
	for number := int8(1); number <= crossCount; number++ {
		for op, isSent := range q.decisions {
			if isSent && w.ops[op].numbers[mdt] == number && !m.apply(w, op, mdt) {
				return false
			}
		}
	}
	p := &w.mdts[mdt]
	p.published.session = q.session
	m.commit(w, mdt)
	if m.follows(recoveryReleases) {
		clear(p.prepared[:])
	}
	p.awaitsRecovery = false
	for i, stray := range p.strays[:strayOfDeposed] { // They can never run, and would only multiply the states.
		if m.refuses(p, stray.session) {
			p.strays[i] = request{}
		}
	}
	return true
}

func (m *model) runStray(w *world, place, mdt int) bool {
	q := w.mdts[mdt].strays[place]
	w.mdts[mdt].strays[place] = request{}
	return m.execute(w, mdt, q)
}

// runLocal runs the local operation if it would succeed. Its refusal would be a read, and check covers all reads.
func (m *model) runLocal(w *world) bool {
	mdt := m.localMDT()
	if w.local != localUnsent || !m.servesClients(w, mdt) || m.mustWait(w, localOp, mdt) {
		return false
	}
	w.takeEffect(localOp)
	return m.publishLocal(w)
}

func (m *model) publishLocal(w *world) (isAllowed bool) {
	r := &w.mdts[m.localMDT()].published.records
	isAllowed = m.ops[localOp].allowedOn(everywhere, r)
	m.ops[localOp].applyOn(everywhere, r)
	w.local = localPublished
	return isAllowed
}

func (m *model) replayLocal(w *world) bool {
	if w.local != localToReplay {
		return false
	}
	w.hasWrongReply = !m.publishLocal(w)
	return true
}
