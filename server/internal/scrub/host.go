package scrub

import (
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
)

// crowdedSlowdown divides the scrub's rate while the host's processors are taken, as by a client or another server on the same host. At the
// full rate, two OSSs took a quarter of the metadata rate of a host with two cores.
const crowdedSlowdown = 8

// HostMeter tells whether the host's processors are busy for more than half of the time. It belongs to one goroutine.
type HostMeter struct {
	at         time.Time
	busy, idle float64
	crowded    bool
}

// Crowded is for Options.Crowded. It reports false where the host does not tell.
func (m *HostMeter) Crowded() bool {
	if time.Since(m.at) < loadWindow/2 {
		return m.crowded
	}
	all, err := cpu.Times(false)
	if err != nil || len(all) == 0 {
		return false
	}
	t := all[0]
	busy, idle := t.User+t.Nice+t.System+t.Irq+t.Softirq, t.Idle+t.Iowait
	*m = HostMeter{at: time.Now(), busy: busy, idle: idle, crowded: !m.at.IsZero() && busy-m.busy > idle-m.idle}
	return m.crowded
}
