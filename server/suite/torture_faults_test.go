package suite

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/strakefs/strake/server/forgetfs"
)

// disksOf are the disks that a node's data folders lie on.
func (c *cluster) disksOf(node string) (list []*forgetfs.Disk) {
	for name, d := range c.disks {
		if strings.HasPrefix(name, node+"-") {
			list = append(list, d)
		}
	}
	return list
}

// killServers kills servers at once. One without its disk may have left by itself.
func (c *cluster) killServers(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		_ = c.node(t, name).cmd.Process.Kill()
	}
	for _, name := range names {
		n := c.node(t, name)
		<-n.done
		n.cmd = nil
	}
}

// powerCut takes the power of servers away, all at once, and leaves them down: of what was not flushed a random part is
// kept, or nothing. It tells what it did.
func (c *cluster) powerCut(t testing.TB, rnd *rand.Rand, names ...string) (what string) {
	t.Helper()
	c.killServers(t, names...) // first: a server without its disk could still answer
	grain := []int{0, 8, 512, 4096}[rnd.IntN(4)]
	for _, name := range names {
		for _, d := range c.disksOf(name) {
			if grain == 0 {
				must(t, d.Forget())
			} else {
				must(t, d.Tear(rnd.Int64(), grain))
			}
		}
	}
	if grain == 0 {
		return "what was not flushed is lost"
	}
	return fmt.Sprintf("what was not flushed is torn in pieces of %d bytes", grain)
}

// startServers starts servers that are down, all at once, and waits until they listen.
func (c *cluster) startServers(names ...string) error {
	var errs []error
	for _, name := range names {
		for _, n := range c.nodes {
			if n.name == name {
				errs = append(errs, n.start())
			}
		}
	}
	for _, name := range names {
		for _, n := range c.nodes {
			if n.name == name && name != "mds" && errors.Join(errs...) == nil {
				errs = append(errs, n.waitTargets())
			} else if n.name == name && errors.Join(errs...) == nil {
				errs = append(errs, n.waitListen(c.mgs))
			}
		}
	}
	return errors.Join(errs...)
}
