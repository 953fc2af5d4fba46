package store

import (
	"context"
	"os"

	"github.com/strakefs/strake/fs/fid"
)

// Fallocate modes, with the values of fallocate(2).
const (
	FallocKeepSize  = 0x1
	FallocPunchHole = 0x2
	FallocZeroRange = 0x10
)

// Objects is the object files of a device. What it changes is durable after Flush (or the object's own Sync, for its
// data), not before; it is visible at once. All methods may wait for the disk.
type Objects interface {
	// Create makes empty objects; one that exists is left as it is.
	Create(ids []fid.ObjectID) error
	// Open returns a handle for reading and writing, ErrNotFound if there is no such object. Handles of one object
	// share one file; Close gives it back.
	Open(id fid.ObjectID) (Object, error)
	// Remove destroys an object; open handles keep working on its bytes until they are closed. ErrNotFound if there is
	// none.
	Remove(id fid.ObjectID) error
	// Walk calls fn for every object of a group, in no order, until fn returns false.
	Walk(group uint32, fn func(fid.ObjectID) bool) error
	// Flush makes every change before the call durable: data, sizes and folder entries of all objects.
	Flush(ctx context.Context) error
}

// Overdrawer is the Objects of a device that has a reserve.
type Overdrawer interface {
	// Overdraw lets one object be created and written in the reserve, until end is called. On a disk that is full even so, those
	// calls wait for room. An object has one overdraft at a time.
	Overdraw(id fid.ObjectID) (end func())
}

// Sender is an Object whose bytes can go from the host's page cache to a socket without a copy. Not every device has them.
type Sender interface {
	// SendTo is sendfile(2): it sends up to n bytes from off to a socket that does not block, and returns how many those
	// were; 0 without an error is the object's end. Errors are the system call's own, the socket's among them.
	SendTo(socket int, off int64, n int) (int, error)
	Close() error
}

// Opener is an Object that is a file of the host.
type Opener interface {
	// OpenFile opens the file anew, for reading only; the caller closes it.
	OpenFile() (*os.File, error)
}

// Streamer is an Object that can read and write without filling a page cache.
type Streamer interface {
	// StreamAt is WriteAt for bytes that nobody is expected to read soon. They may go to the disk at once, and are durable no sooner than others.
	StreamAt(b []byte, off int64) error
	// ReadStreamAt is ReadAt for bytes that nobody is expected to read again soon.
	ReadStreamAt(b []byte, off int64) (int, error)
}

// Adviser is an Object whose bytes are in a page cache that takes advice.
type Adviser interface {
	// Advise tells that n bytes from off will be read soon, or with drop that they will not be read again. Both are wishes: an error says only
	// that the call failed. It may wait for the disk.
	Advise(drop bool, off, n int64) error
}

// Object is a handle on one object file. Offsets and lengths are bytes.
type Object interface {
	// ReadAt fills b from off and returns how many bytes there were; fewer than len(b) only at the object's end, and
	// then without an error.
	ReadAt(b []byte, off int64) (int, error)
	// WriteAt writes all of b at off.
	WriteAt(b []byte, off int64) error
	// Truncate sets the size.
	Truncate(size int64) error
	// Fallocate does what fallocate(2) does for the modes above; others give an error that wraps EOPNOTSUPP.
	Fallocate(mode uint32, off, n int64) error
	// SeekData and SeekHole are lseek(2)'s SEEK_DATA and SEEK_HOLE; past the end they return ErrNotFound.
	SeekData(off int64) (int64, error)
	SeekHole(off int64) (int64, error)
	// Stat tells size and allocated blocks of 512 bytes.
	Stat() (size int64, blocks int64, err error)
	// Sync makes the object's data and size durable, and its folder entry.
	Sync() error
	Close() error
}
