package client

import "time"

// sizeState says who has the size of a file in use.
//
//	sizeShared ─learn─▶ sizeKnown ─kernelAgrees─▶ sizeTrusted ─truncate─▶ sizeKnown
//	any state ─lose, or a loss of data─▶ sizeShared
type sizeState uint8

const (
	// sizeShared: only the targets know the size, and it may change without notice.
	sizeShared sizeState = iota
	// sizeKnown: the lov.File has the size, and the UPDATE lock keeps other clients from changing it.
	sizeKnown
	// sizeTrusted: the kernel has had that size too, and every change since has passed through the kernel.
	sizeTrusted
)

// relearnEvery bounds how often the MDT is asked for the lock on a shared size.
const relearnEvery = time.Second

// fileSize is what a mount knows about the size of a file in use. Its methods take the file's lov.File.Losses. It is
// guarded by inode.mu.
type fileSize struct {
	state sizeState
	// losses is how often the file had lost data when the size was learned. A further loss may have made it shorter.
	losses uint32
	// truncating says that this mount is changing the size. The kernel takes the new one only with the reply.
	truncating bool
	// askedAt is when the MDT was last asked for the lock on a shared size.
	askedAt time.Time
}

// current is the state of a file that has lost data so often.
func (s *fileSize) current(losses uint32) sizeState {
	if losses != s.losses {
		return sizeShared
	}
	return s.state
}

// learn notes that the lov.File was given the size under the UPDATE lock.
func (s *fileSize) learn(losses uint32) {
	s.state = sizeKnown
	s.losses = losses
}

// lose notes that others may change the size from now on.
func (s *fileSize) lose() { s.state = sizeShared }

// kernelAgrees notes that the kernel has the size of the lov.File.
func (s *fileSize) kernelAgrees(losses uint32) {
	if s.current(losses) == sizeKnown && !s.truncating {
		s.state = sizeTrusted
	}
}

// truncate marks the start or the end of a truncate by this mount.
func (s *fileSize) truncate(begins bool) {
	s.truncating = begins
	s.state = min(s.state, sizeKnown)
}

// claimRelearn reports whether the caller is to ask for the lock on a shared size now.
func (s *fileSize) claimRelearn(now time.Time) bool {
	if now.Sub(s.askedAt) < relearnEvery {
		return false
	}
	s.askedAt = now
	return true
}
