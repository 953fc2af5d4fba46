package client

import "github.com/strakefs/strake/internal/client/nameset"

// Names was the client's set of the names in directories.
//
// Deprecated: it has no exported method.
type Names struct{}

// NameSet knows which names directories certainly lack, in bounded memory.
//
// Deprecated: the client does not use it.
type NameSet struct{ set *nameset.Set }

// NewNameSet returns a set that has up to limit names exactly, and several times as many with a few wrong "perhaps".
//
// Deprecated: see NameSet.
func NewNameSet(limit int) *NameSet { return &NameSet{set: nameset.New(limit)} }

// Add enters a name. A directory is known from its first name on.
func (s *NameSet) Add(dir uint64, name string, first bool) {
	if first {
		s.set.Begin(dir)
	}
	s.set.Add(dir, name)
}

// Remove takes a name out.
func (s *NameSet) Remove(dir uint64, name string) { s.set.Remove(dir, name) }

// Forget takes a directory out.
func (s *NameSet) Forget(dir uint64) { s.set.Forget(dir) }

// Absent reports whether a directory is known and lacks a name.
func (s *NameSet) Absent(dir uint64, name string) bool { return s.set.Absent(dir, name) }
