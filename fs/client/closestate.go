package client

import (
	"time"

	"github.com/strakefs/strake/fs/internal/metacache"
)

// closeState says how far the write-back after the last close of a written file has come (retire.go).
//
//	closeNone ─last close─▶ closeRetiring ─opened and closed again─▶ closeAgain ─next round─▶ closeRetiring ─report─▶ closeNone
type closeState uint8

const (
	closeNone closeState = iota
	closeRetiring
	// closeAgain: the round that is under way may miss what was written through a later handle.
	closeAgain
)

// closing is the state of a file's last close. It is guarded by inode.mu.
type closing struct {
	state closeState
	// lost says that some data could not be stored, and that no handle was left to be told.
	lost bool
	// next is what other clients are expected to do with the file once it is closed.
	next metacache.NextUse
	// handOver is nil unless a close has begun one, and is closed when its request has ended.
	handOver chan struct{}
	// handle is the one that the report closes, 0 for none.
	handle uint64
	// expired is the longest slice that has not been enough for a round.
	expired time.Duration
}

func (c *closing) retiring() bool { return c.state != closeNone }

// lastClose notes the close of a writer's last handle. begins says that the caller has to start the retirement, whose
// report closes the handle.
func (c *closing) lastClose(handle uint64) (begins bool) {
	if c.retiring() {
		c.state = closeAgain
		return false
	}
	c.state = closeRetiring
	c.handle = handle
	return true
}

// beginRound comes before the file is written back.
func (c *closing) beginRound() { c.state = closeRetiring }

// end ends the retirement, and returns the handle for its report.
func (c *closing) end() (handle uint64) {
	handle = c.handle
	c.state = closeNone
	c.handle = 0
	c.expired = 0
	return handle
}
