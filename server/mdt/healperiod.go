package mdt

import (
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
)

// periodsMax bounds the periods that are remembered from their beginning. Further files have their copies compared.
const periodsMax = 1 << 20

// period is what this start of the MDT knows about a file that is unsettled or waits for a comparison.
type period struct {
	token   HealToken
	since   time.Time
	doubted bool
	// inherited says that the period may have begun before this start, and has had no own change since.
	inherited bool
	// adopted is HealFile.Adopted.
	adopted bool
	// The UUIDs of the clients that were writers in the period and have reported. The first one needs no allocation.
	firstWriter  [16]byte
	laterWriters [][16]byte
}

func (p period) hadWriter(client [16]byte) bool {
	return client != [16]byte{} && p.firstWriter == client || slices.Contains(p.laterWriters, client)
}

// periods is in memory only. An unsettled file without a period is doubted.
type periods struct {
	mu     sync.Mutex
	files  map[fid.FID]period // guarded by mu
	coming map[fid.FID]int    // requests that have made a file unsettled to become its writer; guarded by mu
	serial uint64             // the newest number in a token; guarded by mu
}

func (s *periods) get(f fid.FID) (period, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.files[f]
	return p, ok
}

func (s *periods) startLocked(f fid.FID, doubted, adopted bool) {
	s.serial++
	s.files[f] = period{token: HealToken{s.serial, s.serial}, since: time.Now(), doubted: doubted, inherited: doubted, adopted: adopted}
}

// start notes that f is about to become unsettled. A doubt that it has stays.
func (s *periods) start(f fid.FID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.files[f]; !known && len(s.files) < periodsMax {
		s.startLocked(f, false, false)
	}
}

// adopt returns the period of a file, which is a new and doubted one if its beginning was not seen.
func (s *periods) adopt(f fid.FID, unsettled bool) period {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.files[f]; !known {
		s.startLocked(f, true, unsettled)
	}
	return s.files[f]
}

// update calls fn for f's period, if it has one, with a number that no token has had.
func (s *periods) update(f fid.FID, fn func(p period, serial uint64) period) (known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, known := s.files[f]
	if known {
		s.serial++
		s.files[f] = fn(p, s.serial)
	}
	return known
}

// wrote notes that a writer has come. Precondition: the open table has it, or it is expected.
func (s *periods) wrote(f fid.FID) {
	s.update(f, func(p period, serial uint64) period {
		p.token.Writer = serial
		return p
	})
}

// laterWritersMax bounds period.laterWriters. Beyond it the oldest is forgotten.
const laterWritersMax = 4096

// leaves notes a writer that is about to go. The OSTs may not have committed its writes yet.
func (s *periods) leaves(f fid.FID, client [16]byte) {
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

// doubt notes a reason to compare, and reports whether f has a period.
func (s *periods) doubt(f fid.FID) bool {
	return s.update(f, func(p period, serial uint64) period {
		p.token.Doubt, p.doubted = serial, true
		return p
	})
}

// compared lifts the doubt that file shows, unless there is a newer one.
func (s *periods) compared(file *HealFile) (lifted bool) {
	s.update(file.FID, func(p period, _ uint64) period {
		if lifted = p.token.Doubt == file.Token.Doubt; lifted {
			p.doubted, p.adopted, p.since = false, false, file.readAt
		}
		return p
	})
	return lifted
}

// end forgets f's period if it has the token, or in any case for the zero token.
func (s *periods) end(f fid.FID, token HealToken) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if token == (HealToken{}) || s.files[f].token == token {
		delete(s.files, f)
	}
}

// expect changes the number of f's expected writers.
func (s *periods) expect(f fid.FID, delta int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.coming[f] += delta; s.coming[f] == 0 {
		delete(s.coming, f)
	}
}

func (s *periods) expects(f fid.FID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.coming[f] > 0
}
