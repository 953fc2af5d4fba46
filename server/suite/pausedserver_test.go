package suite

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestPausedServersEvictNobody: servers that have stood still for longer than a client may be silent do not take that for the clients' silence.
func TestPausedServersEvictNobody(t *testing.T) {
	if !soak() {
		t.Skip("it waits for more than a minute, in a soak run")
	}
	m := newMounts(t, 3)
	var files []*os.File
	for i, dir := range m.at {
		f, err := os.Create(fmt.Sprint(dir, "/f", i))
		must(t, err)
		_, err = f.Write(largeContent())
		must(t, err)
		files = append(files, f)
	}
	servers := []string{"mds", "oss0", "oss1"}
	for _, name := range servers {
		m.node(t, name).signal(t, unix.SIGSTOP)
	}
	time.Sleep(66 * time.Second)
	for _, name := range servers {
		m.node(t, name).signal(t, unix.SIGCONT)
	}
	for _, f := range files {
		must(t, errors.Join(f.Sync(), f.Close()))
	}
	wantLargeFiles(t, m.at[0], len(files), largeContent())
	if n := m.logged("evicted"); n > 0 {
		t.Errorf("%d evictions", n)
	}
}
