package session

import (
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
)

const (
	// defaultEagerOSTs is the default of max_eager_osts.
	defaultEagerOSTs = 64
	// expectedMax bounds the OSCs that are yet to be made for which the cache of dirty data sets memory aside.
	expectedMax = 64
	// tendEvery is how often the set looks at its parameters and its connections.
	tendEvery = time.Second
)

// policy is how a session treats the OSTs that it does not use.
type policy uint8

const (
	// connectAll is that of an eager session.
	connectAll policy = iota
	// openAll gives each an OSC with an idle import.
	openAll
	// openNone gives them nothing.
	openNone
)

// choosePolicy decides for a number of OSTs. mdtReports says that the MDT can stand in for them in df.
func choosePolicy(osts, eagerMax int, mdtReports bool) policy {
	switch {
	case !mdtReports || osts <= eagerMax:
		return connectAll
	case osts < wire.TargetsMax && eagerMax > 0:
		return openAll
	}
	return openNone
}

// start registers max_eager_osts, whose permanent value overrides eagerMax, and begins to follow it. eagerMax may be nil.
func (s *ostSet) start(prefix string, eagerMax *int) {
	s.eagerMax.Store(defaultEagerOSTs)
	if eagerMax != nil {
		s.eagerMax.Store(int64(*eagerMax))
	}
	s.dialer.common.Stats.Number(prefix+"max_eager_osts", "With more OSTs than this, the mount connects only to those that it uses.",
		&s.eagerMax, stats.Range{Max: wire.TargetIndexMax + 1})
	s.tending.Go(s.tend)
}

func (s *ostSet) tend() {
	tick := time.NewTicker(tendEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.life.Done():
			return
		}
		s.review()
		s.suspendIdle()
	}
}

// review puts the policy into effect that is due now.
func (s *ostSet) review() {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := choosePolicy(len(s.listed), int(s.eagerMax.Load()), s.mdtReports())
	s.onDemand.Store(p != connectAll)
	if p != openNone {
		s.openAllLocked()
	}
	if p == connectAll {
		for _, o := range s.byIndex {
			o.imp.Start()
		}
	}
	s.expectLocked()
}

// OnDemand implements lov.Source.
func (s *ostSet) OnDemand() bool { return s.onDemand.Load() }

// expectLocked tells the cache how many OSCs may still be made.
func (s *ostSet) expectLocked() {
	expected := min(len(s.listed)-len(s.byIndex), expectedMax)
	if expected != s.expected && s.cache != nil {
		s.cache.Expect(expected - s.expected)
		s.expected = expected
	}
}
