package store

// Annotated is an Object that can keep a few bytes beside its data, apart from the tables.
type Annotated interface {
	// Note fills b with the object's note and returns its length: 0 if there is none, or none that can be read.
	Note(b []byte) int
	// SetNote replaces the note, if the host can store one. A crash may undo it.
	SetNote(b []byte)
	// RemoveNote removes the note, if there is one, and waits until that is on disk.
	RemoveNote() error
}
