package boltdev

import (
	"github.com/strakefs/strake/internal/base/memlimit"
	bolt "go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// aroundPart is the part of the machine's memory up to which a database is read around its page faults.
const aroundPart = 4

// readAround lets the kernel read the neighbours of a page that is missing from the map, which bbolt forbids. Records that were written together lie
// together, and are mostly wanted together: the inodes of a folder, the bytes of its small files. That holds while the database fits in memory; in a
// larger one the neighbours would push out what is in use. It belongs to the committer.
type readAround struct {
	limit int64 // bytes; 0 before the first look
	on    bool
	db    *bolt.DB // the one that on is about
}

// follow tells the kernel what is right for the database's present size. It is a matter of speed only, so errors change nothing.
func (a *readAround) follow(d *Device) {
	if a.limit == 0 {
		memory, _ := memlimit.Read()
		a.limit = min(int64(memory.Total)/aroundPart, d.mapping.bytes.Load())
	}
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	if db := d.db.Load(); db != a.db {
		a.db, a.on = db, false
	}
	if a.on == (d.dbBytes.Load() < a.limit) {
		return
	}
	advice := uintptr(unix.MADV_RANDOM)
	if a.on = !a.on; a.on {
		advice = unix.MADV_NORMAL
	}
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, d.db.Load().Info().Data, uintptr(a.limit), advice)
}
