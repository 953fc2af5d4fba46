// Package supervisor is the process that a client's user has started, and the worker's way to it. Package takeover has the words and the steps.
//
// A supervisor lives as long as its mounts, through any number of upgrades. So it decides little, and understands neither the note, in which a
// worker says what its successors have to know, nor the descriptors and the state. The messages are those of message.go; kinds and fields may be
// added, and both sides ignore what they do not know.
//
//	first worker:  start ─▶        for each mount: ◀─ mounted, watched ─▶     ◀─ up (note, descriptors)
//	restart:       start ─▶        ◀─ ready     the predecessor: leave ─▶  ◀─ left (state), or refused
//	               state ─▶        ◀─ taken     ◀─ up (note)
//	after a crash: start ─▶        ◀─ taken     ◀─ up (note)
//
// Invariant: at most one worker reads the kernel's requests. Invariant: a worker dies with its supervisor.
//
// One goroutine decides, and nothing is locked.
package supervisor
