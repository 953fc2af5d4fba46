package model

// This file has the model's faults.

// timeOut cancels an operation for which a participant takes too long.
func (m *model) timeOut(w *world, op int) bool {
	if w.ops[op].phase != preparing {
		return false
	}
	m.release(w, op, cancelling)
	return true
}

// disconnect breaks a link. The requests on it may have been lost, or only their replies.
func (m *model) disconnect(w *world, mdt int) bool {
	l := &w.links[mdt]
	if l.isBroken {
		return false
	}
	for op := range w.ops {
		w.abandon(op, mdt)
	}
	if l.recovery.kind != noRequest {
		w.mdts[mdt].strays[strayRecovery] = l.recovery
	}
	*l = link{session: l.session, isBroken: true}
	if !m.follows(locksOutliveConnections) {
		clear(w.mdts[mdt].prepared[:])
	}
	return true
}

// crash restarts an MDT with what it has committed.
func (m *model) crash(w *world, mdt int) bool {
	m.disconnect(w, mdt)
	p := &w.mdts[mdt]
	if !m.follows(sessionsAreStored) {
		p.committed.session = session{}
	}
	ofDeposed := p.strays[strayOfDeposed] // That coordinator has yet to connect.
	*p = participant{published: p.committed, committed: p.committed, awaitsRecovery: true}
	p.strays[strayOfDeposed] = ofDeposed
	if mdt == m.localMDT() && w.local == localPublished {
		w.local = localToReplay
	}
	if mdt == coordinator {
		m.restartCoordinator(w)
	}
	return true
}

// restartCoordinator keeps only the committed decisions. Clients send their other requests again.
func (m *model) restartCoordinator(w *world) {
	w.starts++
	for mdt := range mdtCount {
		m.disconnect(w, mdt)
		w.links[mdt].session = session{}
	}
	for op := range w.ops {
		o := &w.ops[op]
		switch {
		case o.phase != published && o.numbers != [mdtCount]int8{}: // The removal of a decision may not have been committed.
			o.phase = committed
			m.sendToAll(w, op, applyRequest)
		case o.phase == refusing || o.phase == finished:
			*o = crossOp{phase: finished}
		default:
			*o = crossOp{}
		}
	}
}

// depose gives MDT 0 another leader, while the old one can still reach a participant. With majorityHasAll, what the old
// leader has published is committed without its knowledge.
func (m *model) depose(w *world, reached int, majorityHasAll bool) bool {
	q, _ := m.recoveryFor(w, reached)
	for op := range w.ops {
		if w.ops[op].phase == published && !m.follows(publishedDecisionsStand) {
			q = request{kind: releaseRequest, session: w.links[reached].session, op: int8(op)}
		}
	}
	w.mdts[reached].strays[strayOfDeposed] = q
	for mdt := range mdtCount { // Before the commit, of which the old leader tells nobody.
		m.disconnect(w, mdt)
	}
	if majorityHasAll {
		m.commit(w, coordinator)
	}
	return m.crash(w, coordinator)
}

func loseClient(w *world) bool {
	if w.local != localToReplay {
		return false
	}
	w.loseLocal()
	return true
}
