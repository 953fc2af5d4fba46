package stats

import (
	"sync/atomic"
)

// pause tells the histograms and rows of a registry to drop their samples. A nil one never does.
type pause struct{ on atomic.Bool }

func (p *pause) drops() bool { return p != nil && p.on.Load() }

// Collecting is false while a benchmark has turned collecting off. Who reads the registry by the clock leaves its turn out then.
func (r *Registry) Collecting() bool { return !r.pause.drops() }

// SwitchCollecting enters the parameter collecting, by which a benchmark finds out what the figures cost. Counters and gauges go on while it
// is off: decisions rest on some of them.
func (r *Registry) SwitchCollecting() {
	r.onOff("collecting", "on or off: whether times are recorded, sampled and reported, for benchmarks.", r.Collecting,
		func(on bool) { r.pause.on.Store(!on) })
}
