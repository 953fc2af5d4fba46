// Package spill has an array that grows in a temporary file instead of the heap. The file is mapped, so the kernel keeps as much of it in
// memory as there is room for, and writes the rest to the disk.
//
// The file has no name, and goes with the process. Its blocks are allocated before they are mapped, so a full disk causes no fault.
package spill

import (
	"cmp"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// heapBytes is the size up to which an array needs no file.
const heapBytes = 128 << 10

// Array is a growing array of values that the garbage collector need not see: they hold no pointers, or only into what is kept alive elsewhere.
// It belongs to one goroutine. The zero value is empty, and stays on the heap.
type Array[T any] struct {
	// Items and pointers into it are valid until the next Append or Close.
	Items []T
	// Spills allows a file, in $TMPDIR or else /var/tmp. Close must follow then. If the file cannot be made or cannot grow, the array goes on
	// in the heap.
	Spills bool

	file   *os.File
	mapped []byte
}

// Append adds items.
func (a *Array[T]) Append(items ...T) {
	count := len(a.Items) + len(items)
	if a.Spills && count > cap(a.Items) && a.bytes(count) > heapBytes && a.grow(count+count/4) != nil {
		kept := slices.Clone(a.Items)
		a.Close()
		*a = Array[T]{Items: kept}
	}
	a.Items = append(a.Items, items...)
}

func (a *Array[T]) bytes(items int) int {
	var item T
	return items * int(unsafe.Sizeof(item))
}

// grow makes room in the file for so many items. After an error Items is as it was.
func (a *Array[T]) grow(room int) (err error) {
	if a.file == nil {
		if a.file, err = temporaryFile(); err != nil {
			return err
		}
	}
	count := len(a.Items)
	fd := int(a.file.Fd())
	if err := unix.Fallocate(fd, 0, 0, int64(a.bytes(room))); err != nil {
		return err
	}
	mapped, err := unix.Mmap(fd, 0, a.bytes(room), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	items := unsafe.Slice((*T)(unsafe.Pointer(&mapped[0])), room)[:count]
	if a.mapped == nil {
		copy(items, a.Items)
	}
	a.unmap()
	a.Items = items
	a.mapped = mapped
	return nil
}

func temporaryFile() (*os.File, error) {
	file, err := os.CreateTemp(cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"), "strake-") // /tmp is often in memory.
	if err != nil {
		return nil, err
	}
	return file, os.Remove(file.Name())
}

func (a *Array[T]) unmap() {
	if a.mapped != nil {
		_ = unix.Munmap(a.mapped) // It fails only for what is not mapped.
		a.mapped = nil
	}
}

// Close empties the array and frees its file.
func (a *Array[T]) Close() {
	a.Items = nil
	a.unmap()
	if a.file != nil {
		_ = a.file.Close() // Nobody needs its contents.
		a.file = nil
	}
}
