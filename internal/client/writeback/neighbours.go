package writeback

import "time"

// This file keeps the data of large files from holding up other work on the mount. Every ordinary change waits for the log, and the log for the
// data of the large files whose close has returned: a marker file must not outlive what it vouches for, and nothing tells whose marker it is.
// So once a change outside the held trees has had to wait, a close waits for its own data, as without write-back, until such changes stop.

const (
	// heldUpTime is the wait from which a change counts as held up.
	heldUpTime = 100 * time.Millisecond
	// neighbourTime is for how long after the last change outside the held trees a close goes on waiting.
	neighbourTime = 30 * time.Second
)

// neighbours is what is known of the work outside the held trees. It is guarded by Cache.mu.
type neighbours struct {
	// until is when closes may leave their data behind again.
	until time.Time
}

// changed notes an ordinary change outside the held trees, which has waited so long behind the data of large files.
func (n *neighbours) changed(now time.Time, waited time.Duration) {
	if waited >= heldUpTime || n.closeMustWait(now) {
		n.until = now.Add(neighbourTime)
	}
}

// closeMustWait reports whether a close has to wait for its data.
func (n *neighbours) closeMustWait(now time.Time) bool { return now.Before(n.until) }
