package suite

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
)

// Streams use both networks of a server, and lose nothing when the server cuts the connection of one write.
func TestBulkConnectionsUseEveryNetwork(t *testing.T) {
	t.Parallel()
	m := networks(t, clusterOptions{osts: 2, clients: 2, bridges: 2, env: []string{"STRAKE_FAULT_INJECTION=on"}})
	m.lfs(t, "setstripe", "-c", "1", "-i", "0", m.at[0])
	m.set(t, "client", "osc.*.max_pages_per_rpc=256")
	version := 0
	content := func(file int) []byte { return pattern(fmt.Sprint(file, "-", version), 4<<20) }
	const files = 4
	overwrite := func() {
		version++
		var writers errgroup.Group
		for file := range files {
			writers.Go(func() error { return os.WriteFile(fmt.Sprint(m.at[0], "/", file), content(file), 0o644) })
		}
		must(t, writers.Wait())
	}
	verify := func() {
		for file := range files {
			if got, err := os.ReadFile(fmt.Sprint(m.at[1], "/", file)); err != nil || !bytes.Equal(got, content(file)) {
				t.Fatalf("file %d is not of version %d: %v", file, version, err)
			}
		}
	}
	m.fail(t, "oss0", "delay_io", "20", "op:write")
	must(t, poll(startTimeout, func() error {
		overwrite()
		_, list, _ := strings.Cut(m.param(t, "client", "osc.*OST0000*.import"), "bulk_connections:")
		if !strings.Contains(list, m.net.nets[0]+".") || !strings.Contains(list, m.net.nets[1]+".") {
			return retry("the bulk connections are%s", list)
		}
		return nil
	}))
	verify()
	for round := range size(2, 50) {
		loss := []string{"drop_reply", "drop_request"}[round%2]
		m.fail(t, "oss0", loss+",delay_io", "0,20", "op:write+skip:5+times:1,op:write")
		overwrite()
		m.waitFailed(t, "oss0", 0)
		verify()
	}
	if n := m.number(t, "client", "osc.*OST0000*.evictions"); n != 0 {
		t.Errorf("%d evictions", n)
	}
}
