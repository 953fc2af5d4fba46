package suite

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// writeFar writes a byte into the component of the default layout that wants several OSTs.
func writeFar(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("x"), 300<<20); err != nil {
		return err
	}
	return f.Close()
}

// TestComponentsTakeTheOSTsThatAreLeft: an OST that is down or deactivated makes layouts narrower, and never the disk full.
func TestComponentsTakeTheOSTsThatAreLeft(t *testing.T) {
	t.Parallel() // waits most of the time, on a cluster of its own
	m := newMounts(t, 1)
	templates := map[string][]string{"default": nil, "count": {"-c", "2"}, "late": {"-E", "1M", "-c", "1", "-E", "-1", "-c", "2"}, "first": {"-i", "1"}, "list": {"-o", "1,0"}}
	for name, args := range templates {
		must(t, os.Mkdir(filepath.Join(m.mnt, name), 0o755))
		if args != nil {
			m.lfs(t, append(append([]string{"setstripe"}, args...), filepath.Join(m.mnt, name))...)
		}
	}
	writeIn := func(when string, dirs ...string) {
		for _, dir := range dirs {
			within(t, time.Minute, dir+", OST "+when, func() error { return writeFar(filepath.Join(m.mnt, dir, when)) })
		}
	}
	m.mustLctl(t, []string{"mds"}, "deactivate", "strake-OST0001")
	writeIn("deactivated", "default", "count", "late", "first", "list")
	m.mustLctl(t, []string{"mds"}, "activate", "strake-OST0001")
	m.node(t, "oss1").terminate(t)
	writeIn("down", "default", "count", "late") // The first one waits, in case the OSS is only being restarted.
}

// TestCallsWaitWhileNoOSTIsLeft: creates and writes that need objects wait for an OST, and keep no other work of their mount waiting.
func TestCallsWaitWhileNoOSTIsLeft(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 1)
	mds := []string{"mds"}
	m.mustLctl(t, mds, "pool_new", "strake.one")
	m.mustLctl(t, mds, "pool_add", "strake.one", "OST0001")
	pooled := filepath.Join(m.mnt, "pooled")
	must(t, os.Mkdir(pooled, 0o755))
	must(t, poll(30*time.Second, func() error { // The MDT hears of the pool a moment later.
		bin, _ := strakeBinary()
		if out, err := output("", bin, "lfs", "setstripe", "-c", "1", "-p", "one", pooled); err != nil {
			return retry("%s", out)
		}
		return nil
	}))
	waits := func(what string, paths []string, mend func()) {
		done := make(chan error, len(paths))
		for _, path := range paths {
			go func() { done <- writeFar(path) }()
		}
		select {
		case err := <-done:
			t.Fatalf("%s: a call has not waited: %v", what, err)
		case <-time.After(time.Second):
		}
		within(t, 10*time.Second, "a small file meanwhile", func() error { return os.WriteFile(m.mnt+"/small", []byte("x"), 0o644) })
		mend()
		for range paths {
			within(t, time.Minute, what, func() error { return <-done })
		}
	}
	var many []string // more than a mount has slots for modifying requests
	for i := range 24 {
		many = append(many, fmt.Sprint(m.mnt, "/f", i))
	}
	m.mustLctl(t, mds, "deactivate", "strake-OST0000", "strake-OST0001")
	waits("all deactivated", many, func() { m.mustLctl(t, mds, "activate", "strake-OST0000", "strake-OST0001") })
	m.node(t, "oss1").terminate(t)
	waits("the pool's OST down", []string{pooled + "/f"}, func() { m.node(t, "oss1").again(t) })
}

// TestEvictedWriterGetsEIO: also the first call after the eviction, which the mount sends before it has heard of it.
func TestEvictedWriterGetsEIO(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true, env: []string{"STRAKE_FAULT_INJECTION=on"}})
	m := &mounts{cluster: c, at: c.dirs()}
	f, uuid := createOpen(t, m.mnt+"/f", os.O_RDWR), m.uuid(t, "mds", 0)
	putAt(t, f, []byte("x"), 0)
	m.set(t, "client", "ldlm.namespaces.*.lru_size=clear") // The next write asks for a lock, which only writers get.
	m.fail(t, "mds", "delay_request", "1000", "op:connect")
	m.mustLctl(t, []string{"mds"}, "evict_client", "strake-MDT0000", uuid)
	_, err := f.WriteAt([]byte("x"), 0)
	is(t, "write", err, unix.EIO)
	is(t, "close", f.Close(), unix.EIO)
}
