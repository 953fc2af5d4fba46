package virtual

import "time"

// Remover is the process that has put an entry into the trash.
type Remover struct {
	// Removal is the same for all entries of one removal. It is 0 if the process is unknown.
	Removal uint64 `json:"removal,omitempty"`
	// PID is the process on its host. Without Removal it is a thread, or 0.
	PID     uint32 `json:"pid,omitempty"`
	Program string `json:"program,omitempty"`
	// Temporary marks a file that its own application has removed, or that a rename has replaced. It is not restored
	// with its directory.
	Temporary bool `json:"temporary,omitempty"`
}

// UnknownRemoval selects the entries whose Remover has no Removal.
const UnknownRemoval = 1

// Continues reports whether two entries, removed pause apart, are of one removal. For unknown processes it guesses: an
// rm that waits for a failover pauses for less than a minute, and another thread takes over within a second.
func (r Remover) Continues(other Remover, pause time.Duration) bool {
	switch {
	case r.Removal != 0 || other.Removal != 0:
		return r.Removal == other.Removal
	case r.PID == other.PID:
		return pause < time.Minute
	}
	return pause < time.Second
}
