package rebuild

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server/internal/heal"
)

// coder does the erasure coding: it has the steps encode, thaw and reconstruct, walks the cold queue, and scrubs parity.
type coder struct {
	ctx    context.Context // ends the walk and the scrub
	files  *heal.Files
	osts   *ostTable
	queue  *jobQueue
	copier *copier
	placer *placer
	policy *codingPolicy
	// counts returns nil until the files have been counted.
	counts      func() *fileCounts
	journal     *Journal
	defaultCode func() layout.Code
	scrubbed    func() time.Time
	nameOf      func(fid.FID) string
	log         eventLog
	counters    codeCounters

	cold coldQueue
	// mismatches have parity that does not fit their data. heldBack stay mirrored because of a snapshot.
	mismatches, heldBack notedFiles
}

// codingPolicy is what decides for all files alike whether they are coded. The job queue plans by it.
type codingPolicy struct {
	now      func() int64 // Files.Now
	epochs   func() []fid.Epoch
	delaySec atomic.Int64 // the parameter ec_delay
	paused   atomic.Bool  // Files.OldWriters of a moment ago
}

// coldBefore is the time since which a file must have been cold to be due.
func (p *codingPolicy) coldBefore() int64 { return p.now() - p.delaySec.Load() }

// snapshotSet tells which snapshots exist. A new one has the highest epoch ever, so two sets are the same if their
// sizes and their newest epochs are.
type snapshotSet struct {
	count  int
	newest fid.Epoch
}

func (p *codingPolicy) snapshots() snapshotSet {
	epochs := p.epochs()
	if len(epochs) == 0 {
		return snapshotSet{}
	}
	return snapshotSet{count: len(epochs), newest: epochs[len(epochs)-1]}
}

// codingStatus is the part of Status that is about codes. c may be nil.
func (k *coder) codingStatus(v *view, c *fileCounts) (s redundancy.Coding) {
	if code := k.defaultCode(); !code.IsZero() {
		s.Default = code.String()
		s.DefaultMirrors = int(code.Parity) + 1
		s.DefaultDomains = code.Domains()
	}
	if !c.hasCodes() {
		return s
	}
	c.mu.Lock()
	s.CodedFiles = unsigned(c.codes.coded)
	s.WaitingFiles = unsigned(c.codes.waiting)
	c.mu.Unlock()
	s.SavedBytes = k.cold.saved.Load()
	s.Paused = k.policy.paused.Load() && s.WaitingFiles > 0
	s.Hurried = !s.Paused && c.hurries(v)
	for key, files := range c.waitingCodes() {
		if has := v.countDomains(key.component(), isActive); has < key.code.Domains() && !v.expectsOST() {
			s.Unfit = append(s.Unfit, redundancy.UnfitCode{
				Code: key.code.String(), Pool: key.pool, Files: uint64(files), Needs: key.code.Domains(), Has: has,
			})
		}
	}
	slices.SortFunc(s.Unfit, func(a, b redundancy.UnfitCode) int {
		return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Pool, b.Pool))
	})
	s.MismatchFiles, s.Mismatches = k.mismatches.summary()
	s.HeldFiles, s.Held = k.heldBack.summary()

	s.Thaws = k.queue.thaws()
	return s
}
