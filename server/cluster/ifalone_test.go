package cluster_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/client"
)

// TestAWriteIfAloneSparesAnotherClientsAppend: the kernel has chosen the end of the file as a write's offset while the mount was alone.
// Another mount has appended since, and its bytes must stay.
func TestAWriteIfAloneSparesAnotherClientsAppend(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	a, b := s.mount(false), s.mount(false)
	first := a.createOnOST("f", syscall.O_RDWR)
	defer first.Release()
	writeIfAlone := func(text string, offset uint64) (int, error) {
		return first.Write(t.Context(), &client.Write{Data: [][]byte{[]byte(text)}, Offset: offset, IfAlone: true})
	}
	if n, err := writeIfAlone("one ", 0); n != 4 || err != nil {
		t.Fatalf("the lone writer has written %d bytes: %v", n, err)
	}
	second := b.open(first.FID(), syscall.O_RDWR)
	defer second.Release()
	b.write(second, []byte("two "), 4)
	if n, err := writeIfAlone("lost", 4); n != 0 || !errors.Is(err, client.ErrNotAlone) {
		t.Errorf("beside another writer: %d bytes, %v", n, err)
	}
	if got := string(b.read(second, 100)); got != "one two " {
		t.Errorf("the file has %q", got)
	}
}
