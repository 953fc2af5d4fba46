package model

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// model searches all orders of the steps of a scenario, with up to faultsMax faults.
type model struct {
	scenario
	faultsMax int8
	without   rule
}

func (m *model) follows(r rule) bool { return m.without != r }

type stepKind int

const (
	certain  stepKind = iota // It happens in the end, so progress may rely on it.
	possible                 // It may never happen.
	fault
)

type step struct {
	name string
	kind stepKind
	run  func(w *world) bool
}

func (m *model) steps() []step {
	all := []step{
		{"the local operation runs", possible, m.runLocal},
		{"the local operation is replayed", certain, m.replayLocal},
		{"the local operation's client dies", possible, loseClient},
	}
	each := func(from, to int, format string, kind stepKind, run func(w *world, i int) bool) {
		for i := from; i < to; i++ {
			all = append(all, step{fmt.Sprintf(format, i), kind, func(w *world) bool { return run(w, i) }})
		}
	}
	each(0, crossCount, "operation %d begins", certain, m.begin)
	each(0, crossCount, "operation %d is decided", certain, m.decide)
	each(0, crossCount, "operation %d concludes", certain, m.conclude)
	each(0, mdtCount, "MDT %d commits", certain, m.commit)
	each(0, mdtCount, "MDT %d gets a new session", certain, m.reconnect)
	each(0, mdtCount, "MDT %d recovers", certain, m.deliverRecovery)
	for mdt := range mdtCount {
		runs := fmt.Sprintf("MDT %d runs ", mdt)
		each(0, crossCount, runs+"the request of operation %d", certain, func(w *world, op int) bool { return m.deliver(w, op, mdt) })
		each(0, strayCount, runs+"stray request %d", possible, func(w *world, place int) bool { return m.runStray(w, place, mdt) })
	}
	each(0, crossCount, "operation %d times out", fault, m.timeOut)
	each(0, mdtCount, "MDT %d crashes", fault, m.crash)
	each(1, mdtCount, "MDT %d is disconnected", fault, m.disconnect)
	each(1, mdtCount, "a leader that reaches MDT %d is deposed", fault, func(w *world, mdt int) bool { return m.depose(w, mdt, false) })
	each(1, mdtCount, "a leader that reaches MDT %d is deposed in a commit", fault, func(w *world, mdt int) bool { return m.depose(w, mdt, true) })
	return all
}

// truth runs the history on one server. ok is false if that would have refused an operation.
func (m *model) truth(w *world) (r records, ok bool) {
	r = m.start
	for _, op := range w.history[:w.historyCount] {
		if !m.ops[op].allowedOn(everywhere, &r) {
			return r, false
		}
		m.ops[op].applyOn(everywhere, &r)
	}
	return r, true
}

// check returns what is wrong with a state. It stands for a reader of every record at every moment.
func (m *model) check(w *world) string {
	truth, ok := m.truth(w)
	if !ok {
		return "an operation has taken effect that one server would have refused"
	}
	if w.hasWrongReply {
		return "an operation or a replay was refused that one server would have run"
	}
	for k := range keyCount {
		got := w.mdts[k.mdt()].published.records[k]
		if got == truth[k] || !m.servesClients(w, k.mdt()) {
			continue
		}
		if !m.isLocked(w, k) || !m.follows(readsWait) {
			return fmt.Sprintf("a reader gets %d for record %d, and not %d", got, k, truth[k])
		}
	}
	return ""
}

func (w *world) isComplete() bool {
	runs := func(o crossOp) bool { return o.phase != finished }
	blocks := func(p participant) bool { return p.awaitsRecovery || slices.Contains(p.prepared[:], true) }
	return !slices.ContainsFunc(w.ops[:], runs) && !slices.ContainsFunc(w.mdts[:], blocks)
}

// visit is a state, with the index of the visit and of the step that have led to it first.
type visit struct {
	world        world
	parent, step int32
}

// search returns the shortest way to a violation, or "". Only a fault makes work begin again, so there is progress if
// every incomplete state has a certain step.
func (m *model) search() (violation string, states int) {
	var next world
	for i := range next.mdts {
		next.mdts[i].published.records = m.start
		next.mdts[i].committed.records = m.start
	}
	steps, visits, seen := m.steps(), []visit{{world: next}}, map[world]bool{next: true}
	for at := 0; at < len(visits); at++ {
		w := visits[at].world
		canProceed := false
		for i, s := range steps {
			next = w
			if s.kind == fault {
				next.faults++
			}
			if next.faults > m.faultsMax || !s.run(&next) || next == w {
				continue
			}
			canProceed = canProceed || s.kind == certain
			if !seen[next] {
				seen[next] = true
				visits = append(visits, visit{world: next, parent: int32(at), step: int32(i)})
			}
		}
		violation = m.check(&w)
		if violation == "" && !canProceed && !w.isComplete() {
			violation = "an operation or a lock stays for ever"
		}
		if violation != "" {
			return violation + ": " + trace(visits, steps, at), len(visits)
		}
	}
	return "", len(visits)
}

func trace(visits []visit, steps []step, at int) string {
	var names []string
	for ; at > 0; at = int(visits[at].parent) {
		names = append(names, steps[visits[at].step].name)
	}
	slices.Reverse(names)
	return strings.Join(names, "; ")
}

var faults = flag.Int("faults", 1, "faults in one run of the model; 2 take three minutes and over 6 GiB")

func TestProtocolIsAtomicAndProceeds(t *testing.T) {
	for _, s := range scenarios() {
		t.Run(s.name, func(t *testing.T) {
			m := model{scenario: s, faultsMax: int8(*faults)}
			violation, states := m.search()
			t.Logf("%d states with up to %d faults", states, m.faultsMax)
			if violation != "" {
				t.Error(violation)
			}
		})
	}
}

func TestEveryRuleIsNeeded(t *testing.T) {
	for _, r := range rules() {
		t.Run(string(r), func(t *testing.T) {
			for faultsMax := range int8(3) {
				for _, s := range scenarios() {
					m := model{scenario: s, faultsMax: faultsMax, without: r}
					if violation, _ := m.search(); violation != "" {
						t.Logf("%s: %s", s.name, violation)
						return
					}
				}
			}
			t.Error("the model finds no violation without this rule")
		})
	}
}
