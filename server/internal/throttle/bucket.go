package throttle

import (
	"path"
	"strconv"
	"strings"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/time/rate"

	"github.com/strakefs/strake/internal/admin/limit"
)

const (
	// burstsPerSecond divides a rate into the size of its bucket.
	burstsPerSecond = 10
	// debtMax bounds how long a job pays for promoted requests.
	debtMax = 30 * time.Second
)

// Who is the sender of a request, with the file system's ids.
type Who struct {
	UID, GID uint32
	// HasUID and HasGID are false for a request that does not name that id.
	HasUID, HasGID bool
	Job            []byte
	Nodemap        string
}

// Cost is what a request is charged.
type Cost struct{ Ops, Bytes int }

// bucket is one rule at one target.
type bucket struct {
	rule limit.Rule
	id   uint32 // of a rule for a user or a group

	mu sync.Mutex
	// ops and bytes are nil for no limit. mu keeps the times that they see in order: an earlier one would make tokens twice. guarded by mu
	ops, bytes *rate.Limiter
	paidAt     time.Time // when the debt ends; guarded by mu
}

func newBucket(r limit.Rule) *bucket {
	id, _ := strconv.ParseUint(r.Match, 10, 32) // The other kinds have no id.
	return &bucket{rule: r, id: uint32(id), ops: newTokens(r.Ops), bytes: newTokens(r.Bandwidth)}
}

func newTokens(perSecond uint64) *rate.Limiter {
	if perSecond == 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(perSecond), int(max(perSecond/burstsPerSecond, 2)))
}

func (b *bucket) selects(who *Who) bool {
	switch b.rule.Kind {
	case limit.UID:
		return who.HasUID && who.UID == b.id
	case limit.GID:
		return who.HasGID && who.GID == b.id
	case limit.Nodemap:
		return who.Nodemap == b.rule.Match
	}
	return len(who.Job) > 0 && matchesJob(b.rule.Match, unsafe.String(&who.Job[0], len(who.Job)))
}

// matchesJob is path.Match, in which a slash is a character like any other.
func matchesJob(pattern, job string) bool {
	matches, _ := path.Match(strings.ReplaceAll(pattern, "/", "\x00"), strings.ReplaceAll(job, "/", "\x00")) // The rule has been checked.
	return matches
}

// backlog is the time until the debt is paid. It is negative without one.
func (b *bucket) backlog() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Until(b.paidAt)
}

// take charges a cost, and returns when it is paid. It takes nothing and returns false while the debt is above debtMax.
func (b *bucket) take(cost Cost) (wait time.Duration, taken bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	if b.paidAt.Sub(now) > debtMax {
		return 0, false
	}
	wait = max(reserve(b.ops, now, cost.Ops), reserve(b.bytes, now, cost.Bytes))
	if paidAt := now.Add(wait); paidAt.After(b.paidAt) {
		b.paidAt = paidAt
	}
	return wait, true
}

// reserve takes n tokens, in parts that the bucket can hold, and returns how long it is until the last has come.
func reserve(tokens *rate.Limiter, now time.Time, n int) (wait time.Duration) {
	for tokens != nil && n > 0 {
		part := min(n, tokens.Burst())
		wait = tokens.ReserveN(now, part).DelayFrom(now)
		n -= part
	}
	return wait
}
