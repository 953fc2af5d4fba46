package stats

import (
	"fmt"
	"sync/atomic"
)

// Control makes some code work the plain way while it is on, so that a benchmark has something to compare the usual way with.
// A nil one is never on.
type Control struct{ on atomic.Bool }

// On costs one atomic load at most.
func (c *Control) On() bool { return c != nil && c.on.Load() }

// AllowControls lets Control enter parameters.
// Precondition: nobody else uses r yet.
func (r *Registry) AllowControls() { r.controls = true }

// Control enters a parameter that is on or off, and off at first. changed, unless nil, is called each time it is set. Without AllowControls, and
// for a nil r, there is no parameter and the result is nil.
func (r *Registry) Control(path, help string, changed func(on bool)) *Control {
	if r == nil || !r.controls {
		return nil
	}
	c := new(Control)
	r.onOff(path, "on or off, for benchmarks: "+help, c.On, func(on bool) {
		c.on.Store(on)
		if changed != nil {
			changed(on)
		}
	})
	return c
}

// onOff registers a parameter whose values are "on" and "off".
func (r *Registry) onOff(path, help string, get func() bool, set func(on bool)) {
	r.Param(path, help, func() string {
		if get() {
			return "on"
		}
		return "off"
	}, func(text string) error {
		if text != "on" && text != "off" {
			return fmt.Errorf("%q is not on or off", text)
		}
		set(text == "on")
		return nil
	})
}
