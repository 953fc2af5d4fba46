package cluster_test

import (
	"syscall"
	"testing"
)

// TestMtimeOfALostWriter: the time of a write that only the OST has heard of is told by a mount that has the file open to write as by any other.
func TestMtimeOfALostWriter(t *testing.T) {
	s := newSystem(t)
	var m [3]*mount
	for i := range m {
		s.uuid = byte(i)
		m[i] = s.mount(false)
	}
	a, b, lost := m[0], m[1], m[2]
	h := lost.createOnOST("f", syscall.O_RDWR)
	f := h.FID()
	lost.write(h, []byte("data"), 0)
	want := lost.stat(f).Mtime
	if err := lost.data.SyncAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := lost.mdt.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	until(t, "the end of the writer", func() bool { return s.openFiles() == 0 })
	defer a.open(f, syscall.O_RDWR).Release()
	if open, closed := a.stat(f).Mtime, b.stat(f).Mtime; open != want || closed != want {
		t.Errorf("mtime is %v where the file is open and %v elsewhere, want %v", open, closed, want)
	}
}
