package ledger

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Bounds of the tables.
const (
	// Shards is the number of tables of nodes, each of which has a mutex of its own at its user.
	Shards = 64
	// nodesMax is that of one table. The kernel needs 64 GiB for as many inodes as all of them hold.
	nodesMax = 1 << 20
	// HandleBits is the width of a Slot of a handle.
	HandleBits = 22
)

// Node is an inode that the kernel has.
type Node struct {
	// Number is 0 in a free record.
	Number, Lookups, Owner uint64
	// Revivals counts a directory's generations after the first.
	Revivals uint16
	// Name is a hash of a file's last name, and OtherNames says how likely it has dentries under others.
	Name       uint16
	OtherNames uint8
	File, Dir  bool
}

// Handle is an open file or directory.
type Handle struct {
	// Number is the kernel's, and 0 in a free record.
	Number, Node uint64
	// Request is the number of the kernel's request that has opened it.
	Request uint64
	// Flags are those of open(2), and the ids those of its caller.
	Flags, UID, GID, Thread uint32
	// Paged says that calls go through the page cache, Locked that an application has taken a lock through it, and Lost that it gives EIO.
	Dir, Paged, Locked, Lost bool
}

// memory is the layout of the file.
type memory struct {
	// worker is the process that writes.
	worker atomic.Int32
	// full says that a record has not found room.
	full atomic.Bool
	// nodesEnd and handlesEnd bound the slots that have ever been used.
	nodesEnd   [Shards]Slot
	handlesEnd Slot
	nodes      [Shards][nodesMax]Node
	handles    [1 << HandleBits]Handle
}

// Ledger is the mapped file. Its user serialises the calls of each Table.
type Ledger struct {
	Nodes   [Shards]Table[Node]
	Handles Table[Handle]
	fd      int
	memory  *memory
}

// New makes an empty ledger.
func New() (*Ledger, error) {
	const size = int64(unsafe.Sizeof(memory{}))
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_FSIZE, &limit) == nil && limit.Cur < uint64(size) {
		return nil, errors.New("ledger: the limit on the size of files (ulimit -f) is too low")
	}
	fd, err := unix.MemfdCreate("strake-ledger", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("ledger: %w", err)
	}
	if err := unix.Ftruncate(fd, size); err != nil {
		return nil, errors.Join(fmt.Errorf("ledger: %w", err), unix.Close(fd))
	}
	return Open(fd)
}

// Open maps a predecessor's ledger, and changes nothing in it. The mapping lasts as long as the process.
func Open(fd int) (*Ledger, error) {
	mapping, err := unix.Mmap(fd, 0, int(unsafe.Sizeof(memory{})), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("ledger: %w", err)
	}
	_ = unix.Madvise(mapping, unix.MADV_DONTDUMP) // A core file would have gigabytes of zeros.
	_ = unix.Madvise(mapping, unix.MADV_NOHUGEPAGE)
	m := (*memory)(unsafe.Pointer(&mapping[0]))
	l := &Ledger{fd: fd, memory: m}
	for i := range l.Nodes {
		l.Nodes[i].open(m.nodes[i][:], &m.nodesEnd[i], &m.full)
	}
	l.Handles.open(m.handles[:], &m.handlesEnd, &m.full)
	return l, nil
}

// Descriptor is for the supervisor to keep.
func (l *Ledger) Descriptor() int { return l.fd }

// Sign names this process as the one that writes.
func (l *Ledger) Sign() { l.memory.worker.Store(int32(os.Getpid())) }

// Signer is the process that has called Sign last.
func (l *Ledger) Signer() int { return int(l.memory.worker.Load()) }

// Complete reports whether every record has found room.
func (l *Ledger) Complete() bool { return !l.memory.full.Load() }
