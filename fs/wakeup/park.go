package wakeup

import "context"

// Reply is what a parked request waits for. No method waits.
type Reply interface {
	// Here reports whether it has been read.
	Here() bool
	// Due reports whether the request has work to do for it: bytes to send, or to read.
	Due() bool
}

// Park lends the calling thread to other requests until r is Here or Due, or is thought to be. False says that the request has a goroutine of its own
// from now on, and has to wait as goroutines do. Only the goroutine that serves the request may call it, and with no mutex held.
type Park func(r Reply) bool

// ParkOf returns how the request of this very context can park, nil if it cannot.
func ParkOf(ctx context.Context) Park {
	if p, ok := ctx.(interface{ Park() Park }); ok {
		return p.Park()
	}
	return nil
}
