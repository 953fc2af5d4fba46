package mdop

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/lockd"
)

// RenameRes is the file system's rename lock. It is no inode's, and no client may ask for it.
func RenameRes() ldlm.ResID { return ldlm.PlainRes(0, 0) }

// nameBits is what an inode loses with a name: the dentry and its links. Nobody opens it meanwhile.
const nameBits = ldlm.Lookup | ldlm.Update | ldlm.Open

// WriterBits is what is locked to change who writes a file.
const WriterBits = ldlm.Update | ldlm.Open

// Levels of the lock order.
const (
	levelRename uint8 = iota + 1
	levelDir
	levelName
	levelChild
)

// want is one lock of a set.
type want struct {
	res   ldlm.ResID
	bits  ldlm.Bits
	mode  ldlm.Mode
	level uint8
	// rank orders directories: an ancestor has the lower one; and several locks on one child.
	rank uint8
	// dir says that a child is a directory: those come first.
	dir  bool
	lock *lockd.LocalLock
	// seen is the directory's count of users when it was marked, 0 when there were others.
	seen uint64
}

// LockSet is the locks of one operation. First all are named, then Op.LockAll takes them in order, then Release
// gives them back. They are asked for on behalf of a client, whose own locks they do not touch.
type LockSet struct {
	// Ahead has the locks pass those that wait: see ldlm.Ahead.
	Ahead bool
	// By is the user and job that the operation is done for, if any.
	By ldlm.Asker

	srv   *lockd.Server
	users *dirUsers
	e     *env.Env
	cause ldlm.ClientID
	wants []want
	held  int
	spare []*lockd.LocalLock
	// busy is the lock whose try failed last; failed counts such tries.
	busy struct {
		res ldlm.ResID
		set bool
	}
	failed int
}

// Reset makes the set empty.
// Precondition: nothing is held.
func (s *LockSet) Reset() { s.wants = s.wants[:0] }

func (s *LockSet) start(srv *lockd.Server, users *dirUsers, e *env.Env) {
	*s = LockSet{srv: srv, users: users, e: e, cause: ldlm.Local, wants: s.wants[:0], spare: s.spare}
}

// Rename names the rename lock, EX or CW.
func (s *LockSet) Rename(m ldlm.Mode) { s.add(want{res: RenameRes(), mode: m, level: levelRename}) }

// Dir names the lock of a directory in which names change (CW), or which must stay as it is (CR).
func (s *LockSet) Dir(f fid.FID, m ldlm.Mode) {
	s.add(want{res: ldlm.InodeRes(f), mode: m, bits: ldlm.Update, level: levelDir})
}

// Name names the lock of those names of a directory that have one hash.
func (s *LockSet) Name(f fid.FID, h record.NameHash) {
	s.add(want{res: ldlm.NameRes(f, uint64(h)), mode: ldlm.EX, bits: ldlm.Update, level: levelName})
}

// Child names bits of an inode that a name, or the caller itself, leads to.
func (s *LockSet) Child(f fid.FID, m ldlm.Mode, b ldlm.Bits, dir bool) {
	s.add(want{res: ldlm.InodeRes(f), mode: m, bits: b, level: levelChild, dir: dir})
}

// Distinct is Child for a set of many inodes, of which the caller names each once.
func (s *LockSet) Distinct(f fid.FID, m ldlm.Mode, b ldlm.Bits) {
	s.wants = append(s.wants, want{res: ldlm.InodeRes(f), mode: m, bits: b, level: levelChild})
}

// Beside names one more lock on an inode whose child lock is named: of other bits, in its own mode, taken after that
// one.
func (s *LockSet) Beside(f fid.FID, m ldlm.Mode, b ldlm.Bits) {
	s.wants = append(s.wants, want{res: ldlm.InodeRes(f), mode: m, bits: b, level: levelChild, rank: 2})
}

// Data names DOM of a file whose child lock is LAYOUT. It is taken from all clients, the operation's own too, and
// waited for with LAYOUT in hand, as clients do, and with nothing that their bytes need.
func (s *LockSet) Data(f fid.FID) {
	s.wants = append(s.wants, want{res: ldlm.InodeRes(f), mode: ldlm.EX, bits: ldlm.DOM, level: levelChild, rank: 1})
}

// add names a lock. One that is named already keeps its place and gets the stronger mode and all bits.
func (s *LockSet) add(w want) {
	for i := range s.wants {
		if had := &s.wants[i]; had.res == w.res {
			if w.mode == ldlm.EX || had.mode == ldlm.CR {
				had.mode = w.mode
			}
			had.bits |= w.bits
			had.level = min(had.level, w.level)
			return
		}
	}
	s.wants = append(s.wants, w)
}

// ancestor makes a's lock come before the other directories'.
func (s *LockSet) ancestor(a fid.FID) {
	res := ldlm.InodeRes(a)
	for i := range s.wants {
		if s.wants[i].level == levelDir && s.wants[i].res != res {
			s.wants[i].rank = 1
		}
	}
}

func compareWants(a, b want) int {
	if c := cmp.Compare(a.level, b.level); c != 0 {
		return c
	}
	if c := cmp.Compare(a.rank, b.rank); c != 0 {
		return c
	}
	if a.dir != b.dir {
		if a.dir {
			return -1
		}
		return 1
	}
	return cmp.Or(cmp.Compare(a.res.Seq, b.res.Seq), cmp.Compare(a.res.OID, b.res.OID), cmp.Compare(a.res.Hash, b.res.Hash))
}

// clearAfter is how many failed tries it takes until acquire first has everybody's locks recalled.
const clearAfter = 2

// acquire takes the set's locks in order. The first lock and those of the levels up to names are waited for. Children
// are only tried, which recalls nothing: a name that was looked up without a lock may meanwhile lead to a directory
// that somebody holds as an ancestor, and waiting for it could close a circle; and while a client that is away is
// waited for, the directory stays free for others. When a try fails, acquire gives all back and returns false: the
// caller names its locks again, and the next acquire waits for the one that was busy first, while it holds nothing, and
// tries all others. So whoever waits holds nothing out of order, and a busy lock does not starve the operation. Several
// clients that take locks again as fast as they give them back do not either: from the second failed try on, each lock
// is waited for and given up before all are tried.
//
// An error is ctx's, or Stopping; then nothing is held.
//
// A set that holds the rename lock already may name more and acquire again.
func (s *LockSet) acquire(ctx context.Context) (bool, error) {
	rest := s.wants[s.held:]
	slices.SortFunc(rest, compareWants)
	if s.failed >= clearAfter {
		if err := s.clear(ctx, rest); err != nil {
			s.Release()
			return false, err
		}
	}
	first := -1
	if s.busy.set {
		first = slices.IndexFunc(rest, func(w want) bool { return w.res == s.busy.res })
	}
	if first >= 0 {
		s.busy.set = false
	}
	if first > 0 {
		w := rest[first]
		copy(rest[1:], rest[:first])
		rest[0] = w
	}
	for i := range rest {
		w := &rest[i]
		mayBeOutOfOrder := first > 0 || w.level == levelChild
		err := s.take(ctx, w, i > 0 && w.bits != ldlm.DOM && mayBeOutOfOrder)
		if err == nil {
			s.held++
			continue
		}
		s.Release()
		switch k, _ := err.(status.Kind); k {
		case status.Again:
			s.busy.res = w.res
			s.busy.set = true
			s.failed++
			return false, nil
		case status.Stale: // it died while this waited: the caller finds that
			return false, nil
		}
		return false, err
	}
	return true, nil
}

// Try takes the set's locks if all of them are free, and else none. It recalls nothing.
func (s *LockSet) Try(ctx context.Context) bool {
	for i := range s.wants {
		if s.take(ctx, &s.wants[i], true) != nil {
			s.Release()
			return false
		}
		s.held++
	}
	return true
}

// TryBeside takes one more lock on an inode if it is free, and keeps the others either way. It recalls nothing.
// Precondition: all locks of the set are held.
func (s *LockSet) TryBeside(ctx context.Context, f fid.FID, m ldlm.Mode, b ldlm.Bits) bool {
	s.Beside(f, m, b)
	if s.take(ctx, &s.wants[s.held], true) != nil {
		s.wants = s.wants[:s.held]
		return false
	}
	s.held++
	return true
}

// Await waits for one more lock on a file, and keeps the others.
func (s *LockSet) Await(ctx context.Context, f fid.FID, m ldlm.Mode, b ldlm.Bits) error {
	s.wants = s.wants[:s.held]
	s.Beside(f, m, b)
	err := s.take(ctx, &s.wants[s.held], false)
	if err == nil {
		s.held++
	}
	return err
}

// AwaitRecord takes the locks of a data report, which keep others from putting a file's record. No client's lock
// conflicts with them, and they pass operations that wait, so they may be waited for with LAYOUT in hand.
func (s *LockSet) AwaitRecord(ctx context.Context, f fid.FID) error {
	s.Ahead = true
	defer func() { s.Ahead = false }()
	if err := s.Await(ctx, f, ldlm.EX, ldlm.Open); err != nil {
		return err
	}
	return s.Await(ctx, f, ldlm.CR, ldlm.Update)
}

// clear waits for each lock by itself, so that who holds one gives it back. It recalls all of them first, so that
// recalls and cancels travel in batches.
func (s *LockSet) clear(ctx context.Context, wants []want) error {
	for _, w := range wants {
		s.srv.Recall(s.e, &lockd.LocalLock{Res: w.res, Mode: w.mode, Bits: w.bits, Cause: s.cause, Own: true})
	}
	for i := range wants {
		w := &wants[i]
		err := s.take(ctx, w, false)
		if err == nil {
			s.give(w)
		} else if !errors.Is(err, status.Stale) {
			return err
		}
	}
	return nil
}

// take gets one lock, or tries to.
func (s *LockSet) take(ctx context.Context, w *want, try bool) error {
	var l *lockd.LocalLock
	if n := len(s.spare); n > 0 {
		l = s.spare[n-1]
		s.spare = s.spare[:n-1]
	} else {
		l = &lockd.LocalLock{}
	}
	l.Res = w.res
	l.Mode = w.mode
	l.Bits = w.bits
	l.Cause = s.cause
	l.By = s.By
	l.Own = s.cause != ldlm.Local && w.bits != ldlm.DOM
	l.Ahead = s.Ahead
	if w.level == levelDir {
		s.users.enter(w.res)
	}
	var err error
	if try {
		err = s.srv.TryLock(s.e, l)
	} else {
		err = s.srv.Lock(ctx, s.e, l)
	}
	w.lock = l
	if err != nil {
		s.give(w)
	}
	return err
}

// give gives one lock back.
func (s *LockSet) give(w *want) {
	s.srv.Unlock(s.e, w.lock)
	if w.level == levelDir {
		s.users.leave(w.res)
	}
	s.spare = append(s.spare, w.lock)
	w.lock = nil
}

// Release gives all locks back, last first.
func (s *LockSet) Release() { s.ReleaseTo(0) }

// ReleaseRecord gives back the two locks of AwaitRecord, which were taken last.
func (s *LockSet) ReleaseRecord() { s.ReleaseTo(s.held - 2) }

// ReleaseTo gives back all but the first keep locks.
func (s *LockSet) ReleaseTo(keep int) {
	for s.held > keep {
		s.held--
		s.give(&s.wants[s.held])
	}
}

// mark remembers how often a held directory was worked in until now.
func (s *LockSet) mark(f fid.FID) {
	if w := s.find(f); w != nil {
		w.seen = s.users.alone(w.res)
	}
}

// Alone reports whether no other operation has worked in a directory since a Prepare method has locked it.
func (s *LockSet) Alone(f fid.FID) bool {
	w := s.find(f)
	return w == nil || (w.seen != 0 && s.users.alone(w.res) == w.seen)
}

// Held returns the bits of an inode's first lock.
// Precondition: the set holds one.
func (s *LockSet) Held(f fid.FID) ldlm.Bits { return s.find(f).bits }

// find is the held lock of an inode.
func (s *LockSet) find(f fid.FID) *want {
	res := ldlm.InodeRes(f)
	for i := range s.wants[:s.held] {
		if s.wants[i].res == res {
			return &s.wants[i]
		}
	}
	return nil
}

// dirUsers counts the operations that work in directories, or wait to: the lower half of a number is how many do now,
// the upper half how often one came. Directories with one hash share a number, which only makes a reply's attributes be
// read again.
type dirUsers struct{ n [1 << 10]atomic.Uint64 }

func (u *dirUsers) at(r ldlm.ResID) *atomic.Uint64 {
	h := r.Seq*0x9e3779b97f4a7c15 + r.OID>>32*0xc2b2ae3d27d4eb4f
	return &u.n[h>>54]
}

func (u *dirUsers) enter(r ldlm.ResID) { u.at(r).Add(1<<32 | 1) }
func (u *dirUsers) leave(r ldlm.ResID) { u.at(r).Add(^uint64(0)) }

// alone is a number that changes with each use while there is one user, 0 while there are several.
func (u *dirUsers) alone(r ldlm.ResID) uint64 {
	n := u.at(r).Load()
	if uint32(n) != 1 {
		return 0
	}
	return n
}
