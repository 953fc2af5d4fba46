package boltdev

import "golang.org/x/sys/unix"

// Disk has the system calls by which a device learns its room and flushes its objects. A simulation replaces them, to
// fill a disk and to lose what was not flushed.
type Disk interface {
	Statfs(dir string, st *unix.Statfs_t) error
	Fdatasync(fd int) error
	Syncfs(fd int) error
}

// hostDisk is the Disk of the kernel.
type hostDisk struct{}

func (hostDisk) Statfs(dir string, st *unix.Statfs_t) error { return unix.Statfs(dir, st) }
func (hostDisk) Fdatasync(fd int) error                     { return unix.Fdatasync(fd) }
func (hostDisk) Syncfs(fd int) error                        { return unix.Syncfs(fd) }

func (o *Options) disk() Disk {
	if o.Disk == nil {
		return hostDisk{}
	}
	return o.Disk
}
