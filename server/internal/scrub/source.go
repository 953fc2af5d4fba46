package scrub

import "context"

// Source is one kind of thing that a pass reads. Its methods are called by one goroutine at a time.
type Source interface {
	// Verify reads the next few MiB, or the next thousand small items, and enters damage into the target's ledger. Damage is no
	// error. A pass begins with a nil cursor and is complete when next is nil. A cursor stays valid across restarts.
	// readBytes counts a small item as 4 KiB, so that the rate limit bounds seeks too.
	Verify(ctx context.Context, cursor []byte) (next []byte, readBytes int64, err error)
	// VerifyBytes is about how much one pass reads.
	VerifyBytes() int64
}

// Target is an MDT or OST as its scrubber sees it. The database is a source of its own (store.Verifier).
type Target interface {
	Source
	// Ledger is the target's list of damaged files.
	Ledger() *Ledger
	// Recheck reports whether an entry is still true. It is false once the file is removed or the damaged bytes are overwritten.
	// It reads a few MiB at most while the damage is there.
	Recheck(ctx context.Context, entry Entry) (damaged bool, err error)
}
