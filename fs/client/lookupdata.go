package client

import "sync/atomic"

const (
	// lookupsPerOpen is how many lookups may bring bytes for each open that needs some, and lookupsInAdvance how many
	// in a row.
	lookupsPerOpen   = 2
	lookupsInAdvance = 8
)

// lookupData decides whether lookups ask for the bytes of small files, which makes their opens local. FUSE does not
// tell whether an open will follow a lookup, so it goes by the last ones. The zero value asks for none. Safe for
// concurrent use: a lost update costs only a request.
type lookupData struct{ credit atomic.Int32 }

func (d *lookupData) isWanted() bool { return d.credit.Load() > 0 }

// fetched notes a lookup that has brought a file's bytes.
func (d *lookupData) fetched() { d.credit.Store(max(d.credit.Load()-1, 0)) }

// needed notes an open that has used such bytes, or had to ask for them.
func (d *lookupData) needed() { d.credit.Store(min(d.credit.Load()+lookupsPerOpen, lookupsInAdvance)) }
