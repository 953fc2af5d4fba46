package server

import (
	"fmt"
	"hash/fnv"
	"os"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// idOf names the file system that a directory is on, alike in all processes and containers of a host and unlike on any other host. It
// returns 0 if the directory cannot be examined.
func (h *hostDisks) idOf(dir string) uint64 {
	if h.simulatedID != nil {
		return h.simulatedID(dir)
	}
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return 0
	}
	host, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		host = []byte(h.processID) // Only this process's targets are recognised then.
	}
	sum := fnv.New64a()
	fmt.Fprintf(sum, "%s %d", host, st.Dev)
	return sum.Sum64()
}

// shareSpace lets the OSTs on one disk show an equal part of it each, so that the disk counts once in df. c tells of the OSTs of other
// processes, and may be nil.
func (n *Node) shareSpace(c *wirepb.Config) {
	osts, own := make(map[uint64]int), make(map[string]bool)
	online := n.osts.online()
	for _, o := range online {
		osts[o.disk]++
		own[o.name] = true
	}
	for _, t := range c.GetTargets() {
		if t.Kind == mgc.KindOST && !own[string(t.Name)] {
			osts[t.Disk]++
		}
	}
	delete(osts, 0)
	for _, o := range online {
		o.dev.SetShares(max(osts[o.disk], 1))
	}
	if m := n.mds.Load(); m != nil {
		m.dev.SetBesideObjects(osts[m.state.disk] > 0)
	}
}
