package qsd

import (
	"sync"
	"time"

	"github.com/strakefs/strake/server/quota"
)

// hold is what the slave knows of an id with a limit. Its methods with an argument now are step functions.
type hold struct {
	acc *quota.Account

	mu sync.Mutex
	// share is how much the master lets this OST use, in bytes; guarded by mu, as all below.
	share   int64
	pending int64 // of writes that run
	allowed int64 // to clients
	serial  uint64
	// recalls counts the callbacks under way: no allowance is given meanwhile.
	recalls int
	asking  bool
	// denied is the master's last word to the write that has asked, which is about to come again: there was no more.
	denied bool
	// promised bytes are kept for a write that has asked for them, until kept: it may still need another id's.
	promised int64
	kept     time.Time
	// quiet is until when nothing is asked for ahead: there was nothing to have.
	quiet time.Time
}

// free lets the id use all it wants, though its kind has default limits.
func (h *hold) free() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.share = quota.Unlimited
}

// promisedFor is how long a share stays for the write that has asked for it. Without that two OSTs that need the shares of two ids could
// take them from each other for ever; ids are asked for in the order of their kinds.
const promisedFor = 100 * time.Millisecond

// quietFor is how long nothing is asked for ahead after a question that brought nothing.
const quietFor = time.Second

// verdict is what becomes of a write.
type verdict uint8

const (
	admitted verdict = iota
	askFirst
	refused
)

func (h *hold) spareLocked() int64 { return h.share - h.acc.Bytes.Load() - h.pending - h.allowed }

// take admits a write of n new bytes, or says why not.
func (h *hold) take(n int64, a Asked, final bool) verdict {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case n <= 0 || h.spareLocked() >= n:
		h.pending += n
		h.promised = 0
		return admitted
	case !final:
		return askFirst
	case a == AskedInVain:
		return refused
	case a == AskedBefore && h.denied:
		h.denied = false
		return refused
	}
	return askFirst
}

// done ends what take admitted.
func (h *hold) done(n int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending -= n
}

// wait is done for a write that has to ask for another id's share first: this one's is kept for it.
func (h *hold) wait(n int64, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending -= n
	h.promised, h.kept = n, now.Add(promisedFor)
}

// Allowances are whole multiples of allowUnit, which is a run of gathered data that is worth a request of its own.
const allowUnit = 64 << 10

// offer allows a client that wants some up to a quarter of what is spare, so that several can gather until the end.
func (h *hold) offer(want int64) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.recalls > 0 {
		return 0
	}
	n := min(want, max(0, h.spareLocked()/4)) &^ (allowUnit - 1)
	h.allowed += n
	return n
}

// takeBack ends an allowance. One that was given before the id had this hold is not in it.
func (h *hold) takeBack(n int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.allowed = max(0, h.allowed-n)
}

// low reports whether more should be asked for before it is needed.
func (h *hold) low(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.asking && now.After(h.quiet) && h.spareLocked() < askAhead
}

// question is what to ask the master for, 0 for nothing: one question at a time.
type question struct {
	need, share, used int64
	serial            uint64
	pre               bool
}

// ask begins a question for a need of n bytes; with pre for what would be good to have.
func (h *hold) ask(n int64, pre bool) (q question, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.asking || h.recalls > 0 && pre {
		return q, false
	}
	spare := h.spareLocked()
	if !pre && spare >= n {
		return q, false
	}
	h.asking = true
	used := h.acc.Bytes.Load() + h.pending + h.allowed
	return question{need: n, share: h.share, used: used, serial: h.serial, pre: pre}, true
}

// answer is the master's.
type answer struct {
	share  int64
	denied bool
	serial uint64
}

// answered takes in the master's word, unless a newer one has come meanwhile.
func (h *hold) answered(n int64, q question, r answer, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.asking = false
	if r.serial < h.serial {
		return
	}
	if q.pre && r.share <= h.share {
		h.quiet = now.Add(quietFor)
	}
	h.serial, h.share = r.serial, r.share
	switch {
	case q.pre:
	case r.denied:
		h.denied = true
	default:
		h.denied = false
		if h.spareLocked() >= n {
			h.promised, h.kept = n, now.Add(promisedFor)
		}
	}
}

// unanswered ends a question that nobody has answered.
func (h *hold) unanswered() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.asking = false
}

// recall begins to take back what clients were allowed.
func (h *hold) recall() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recalls++
}

// recalled ends that: with give the share shrinks to what is in use. used has promised in it.
func (h *hold) recalled(serial uint64, give bool, now time.Time) (share, used, promised int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recalls--
	used = h.acc.Bytes.Load() + h.pending + h.allowed
	if now.Before(h.kept) {
		promised = max(0, min(h.promised, h.share-used))
		used += promised
	}
	if give { // A write that has just ended may be counted twice here: that must not raise the share.
		h.share = min(h.share, used)
	}
	h.serial = max(h.serial, serial)
	return max(h.share, used), used, promised
}

// before reports whether the newest word about the id is older than a serial.
func (h *hold) before(serial uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.serial < serial
}

// adopt takes over the share that the master knows of from before this start.
func (h *hold) adopt(share int64, serial uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.serial == 0 {
		h.share = max(h.share, share)
	}
	h.serial = max(h.serial, serial)
}
