package fusefs

import (
	"errors"
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// TestReaderWaitsWithPresentPages holds that the kernel needs no page fault to give a small request to a waiting reader.
func TestReaderWaitsWithPresentPages(t *testing.T) {
	var empty [2]int
	if err := unix.Pipe2(empty[:], unix.O_NONBLOCK|unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(empty[0])
	defer unix.Close(empty[1])
	untouched, err := unix.Mmap(-1, 0, largeBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(untouched)
	s := &server{fd: empty[0]}
	s.large.New = func() any { return (*[largeBytes]byte)(untouched) }

	if _, err := s.read(newBuffers()); !errors.Is(err, unix.EAGAIN) {
		t.Fatalf("the read returned %v, want EAGAIN", err)
	}

	pageSize := os.Getpagesize()
	present := make([]byte, largeBytes/pageSize+1)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&untouched[0])), largeBytes, uintptr(unsafe.Pointer(&present[0])))
	if errno != 0 {
		t.Fatal(errno)
	}
	const longestLookup = 40 + 1024
	for _, offset := range []int{int(inSkip), int(inSkip) + longestLookup} {
		if present[offset/pageSize]&1 == 0 {
			t.Errorf("the page of the buffer's byte %d is not present", offset)
		}
	}
}
