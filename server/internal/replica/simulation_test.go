package replica

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"
)

// TestSimulation runs a load through each kind of fault in a random order, while messages are lost, doubled and late.
func TestSimulation(t *testing.T) {
	first, seeds := firstSeed(), uint64(2)
	if soak() {
		seeds = 100
	} else if testing.Short() {
		seeds = 1
	}
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, 3+2*int(seed%2), seed, func(t *testing.T, s *sim) {
				n := &nemesis{sim: s, random: rand.New(rand.NewPCG(seed, 2)), members: s.running()}
				stop := s.load()
				for _, i := range n.random.Perm(len(faultKinds)) {
					s.net.with(func() { s.net.faults, s.net.delay = 2+n.random.IntN(10), 2*time.Second })
					n.strike(faultKinds[i])
					time.Sleep(time.Duration(n.random.Int64N(int64(4 * time.Second))))
					if n.random.IntN(3) > 0 { // Otherwise faults pile up.
						n.repair()
						s.leader()
					}
				}
				n.calm()
				stop()
				s.verify()
				t.Logf("%d tenures, %d of %d transactions kept", len(s.servingTerms), len(s.history), len(s.given))
			})
		})
	}
}

var faultKinds = [...]string{"crash", "crash all", "stop", "isolate", "reset", "mute", "deafen", "cut links", "transfer", "wipe", "replace",
	"hang", "slow down", "roll back"}

type nemesis struct {
	*sim
	random  *rand.Rand
	members []*host
}

func (n *nemesis) repair() {
	n.net.heal()
	for _, h := range n.members {
		h.disk.repair()
		h.start()
	}
}

// calm ends all faults, and waits until the timeouts that they have started are over.
func (n *nemesis) calm() {
	n.net.with(func() { n.net.faults = 0 })
	n.repair()
	time.Sleep(silentTicks * defaultTick)
	n.settle()
}

func (n *nemesis) strike(kind string) {
	victim := n.members[n.random.IntN(len(n.members))]
	leads := slices.IndexFunc(n.members, func(h *host) bool { return h.g != nil && h.g.servingTerm.Load() != nil })
	if n.random.IntN(3) > 0 && leads >= 0 && kind != "transfer" {
		victim = n.members[leads]
	}
	name := victim.o.Name
	victim.o.Log.Info("FAULT: " + kind)
	switch kind {
	case "crash":
		victim.crash()
	case "stop":
		victim.stop()
	case "isolate":
		victim.isolate()
	case "reset":
		victim.isolate()
		n.net.reset(name)
	case "transfer":
		if victim.g != nil {
			n.t.Log("transfer:", victim.g.Transfer(n.net.ctx, name)) // Other faults may prevent it.
		}
	case "wipe":
		n.calm()
		victim.crash()
		must(n.t, os.RemoveAll(victim.o.Device.Dir))
		victim.start()
	case "hang", "slow down":
		delay := time.Hour
		if kind == "slow down" {
			delay = 2 * time.Second
		}
		victim.disk.delay.Store(int64(delay))
		time.Sleep(time.Duration(n.random.Int64N(int64(15 * time.Second))))
		victim.disk.repair()
	case "roll back":
		n.calm()
		old := victim.snapshot()
		time.Sleep(2 * time.Second)
		victim.putBack(old)
		n.calm()
	case "replace":
		n.replace(victim)
	}
	for _, h := range n.members {
		switch kind {
		case "crash all":
			h.crash()
		case "mute":
			n.net.cut(name, h.o.Name)
		case "deafen":
			n.net.cut(h.o.Name, name)
		case "cut links":
			n.net.cut(h.o.Name, n.members[n.random.IntN(len(n.members))].o.Name)
		}
	}
}

// replace changes the members twice, on a network that still loses messages.
func (n *nemesis) replace(old *host) {
	n.repair()
	n.settle()
	h := n.newHost()
	h.start()
	n.await("the removal", func() bool {
		n.t.Log("remove:", h.g.Remove(n.net.ctx, old.o.Name))
		time.Sleep(time.Second)
		return old.removed.Load()
	})
	old.stop()
	n.members[slices.Index(n.members, old)] = h
}
