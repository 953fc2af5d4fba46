package heal

import (
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
)

// periodsMax bounds the periods that are remembered from their beginning. Further files have their copies compared.
const periodsMax = 1 << 20

// period is what this start of the MDT knows about a file that is write-pending or waits for a comparison.
type period struct {
	token Token
	since time.Time
	// unverified is File.Compare.
	unverified bool
	// inherited says that the period may have begun before this start, and has had no own change since.
	inherited bool
	// adopted is File.Adopted.
	adopted bool
	// The UUIDs of the clients that were writers in the period and have reported. The first one needs no allocation.
	firstWriter  [16]byte
	laterWriters [][16]byte
}

func (p period) hadWriter(client [16]byte) bool {
	return (client != [16]byte{} && p.firstWriter == client) || slices.Contains(p.laterWriters, client)
}

// Periods has the periods of one MDT, in memory only. A write-pending file without a period needs verification.
// The MDT tells it of writers that come and go.
type Periods struct {
	mu     sync.Mutex
	files  map[fid.FID]period // guarded by mu
	coming map[fid.FID]int    // the expected writers; guarded by mu
	serial uint64             // the newest number in a token; guarded by mu
}

// NewPeriods returns an empty Periods.
func NewPeriods() *Periods { return &Periods{files: map[fid.FID]period{}, coming: map[fid.FID]int{}} }

// Len returns how many files have a period, and how many have an expected writer.
func (s *Periods) Len() (files, expecting int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.files), len(s.coming)
}

// HadWriter reports whether a client has been a writer of f in its period, and has left.
func (s *Periods) HadWriter(f fid.FID, client [16]byte) bool {
	p, _ := s.get(f)
	return p.hadWriter(client)
}

func (s *Periods) get(f fid.FID) (period, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.files[f]
	return p, ok
}

func (s *Periods) startLocked(f fid.FID, unverified, adopted bool) {
	s.serial++
	s.files[f] = period{
		token: Token{Writer: s.serial, Doubt: s.serial}, since: time.Now(),
		unverified: unverified, inherited: unverified, adopted: adopted,
	}
}

// start notes that f is about to become write-pending. A need for verification stays.
func (s *Periods) start(f fid.FID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.files[f]; !known && len(s.files) < periodsMax {
		s.startLocked(f, false, false)
	}
}

// adopt returns the period of a file, which is a new one that needs verification if its beginning was not seen.
func (s *Periods) adopt(f fid.FID, writePending bool) period {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.files[f]; !known {
		s.startLocked(f, true, writePending)
	}
	return s.files[f]
}

// update calls fn for f's period, if it has one, with a number that no token has had.
func (s *Periods) update(f fid.FID, fn func(p period, serial uint64) period) (known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, known := s.files[f]
	if known {
		s.serial++
		s.files[f] = fn(p, s.serial)
	}
	return known
}

// WriterCame notes that a writer has come.
// Precondition: it is a writer already, or expected.
func (s *Periods) WriterCame(f fid.FID) {
	s.update(f, func(p period, serial uint64) period {
		p.token.Writer = serial
		return p
	})
}

// laterWritersMax bounds period.laterWriters. Beyond it the oldest is forgotten.
const laterWritersMax = 4096

// WriterLeaves notes a writer that is about to go. The OSTs may not have committed its writes yet.
func (s *Periods) WriterLeaves(f fid.FID, client [16]byte) {
	s.update(f, func(p period, _ uint64) period {
		if p.firstWriter == [16]byte{} {
			p.firstWriter = client
		}
		if !p.hadWriter(client) {
			p.laterWriters = append(p.laterWriters[len(p.laterWriters)/laterWritersMax:], client)
		}
		return p
	})
}

// NeedVerification notes a reason to compare, and reports whether f has a period.
func (s *Periods) NeedVerification(f fid.FID) bool {
	return s.update(f, func(p period, serial uint64) period {
		p.token.Doubt = serial
		p.unverified = true
		return p
	})
}

// NeedsVerification reports whether f has a reason to compare that no comparison has lifted.
func (s *Periods) NeedsVerification(f fid.FID) bool {
	p, _ := s.get(f)
	return p.unverified
}

// compared lifts the need for verification that file shows, unless there is a newer one.
func (s *Periods) compared(file *File) (lifted bool) {
	s.update(file.FID, func(p period, _ uint64) period {
		lifted = p.token.Doubt == file.Token.Doubt
		if lifted {
			p.unverified = false
			p.adopted = false
			p.since = file.readAt
		}
		return p
	})
	return lifted
}

// end forgets f's period if it has the token, or in any case for the zero token.
func (s *Periods) end(f fid.FID, token Token) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if token == (Token{}) || s.files[f].token == token {
		delete(s.files, f)
	}
}

// changed notes an own change of f.
func (s *Periods) changed(f fid.FID) {
	s.update(f, func(p period, _ uint64) period {
		p.inherited = false
		return p
	})
}

// Expect counts a client that is about to become a writer of f as one, so that f is not marked in sync meanwhile.
func (s *Periods) Expect(f fid.FID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.coming[f]++
}

// Dismiss undoes Expect, once the client is a writer or has failed to become one.
func (s *Periods) Dismiss(f fid.FID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.coming[f]--
	if s.coming[f] == 0 {
		delete(s.coming, f)
	}
}

func (s *Periods) expects(f fid.FID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.coming[f] > 0
}
