package huge

import (
	"bytes"
	"os"
	"runtime"
	"testing"
	"unsafe"
)

func TestBuffersAreAlignedClearAndApart(t *testing.T) {
	var s Source
	var all [][]byte
	for i, n := range []int{1, 1 << 20, 1<<20 + 8192, 5000, MaxBytes, 1 << 20, MaxBytes - 1, 1} {
		b := s.Make(n)
		if cap(b) != n || bytes.Count(b, []byte{0}) != n || int(uintptr(unsafe.Pointer(&b[0])))%os.Getpagesize() != 0 {
			t.Fatalf("%d bytes: room for %d at %p, or not clear", n, cap(b), b)
		}
		all = append(all, append(b[:0], bytes.Repeat([]byte{byte(1 + i)}, n)...))
		runtime.GC()
	}
	for i, b := range all {
		if bytes.Count(b, []byte{byte(1 + i)}) != len(b) {
			t.Errorf("buffer %d was overwritten", i)
		}
	}
}

func TestASourceKeepsNoSlabAlive(t *testing.T) {
	var s Source
	s.Make(1)
	if runtime.GC(); s.last.Value() != nil {
		t.Error("the slab outlives its buffer")
	}
}
