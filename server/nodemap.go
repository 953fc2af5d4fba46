package server

import (
	"fmt"

	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/nodemap"
)

// applyNodemaps follows the nodemaps of a configuration. An MGS in this process does that itself.
func (n *Node) applyNodemaps(c *wirepb.Config) error {
	n.guardMu.Lock()
	defer n.guardMu.Unlock()
	if n.hostsMGS {
		return nil
	}
	t, err := nodemap.Decode(c.Nodemaps)
	if err != nil {
		return fmt.Errorf("the nodemaps of the MGS cannot be read; upgrade this server: %w", err)
	}
	if len(c.CapabilityKey) == len(permit.Key{}) {
		n.guard.SetKey(permit.Key(c.CapabilityKey))
	}
	n.guard.SetTable(t)
	return nil
}

// follow applies a newer configuration.
func (n *Node) follow(c *wirepb.Config) {
	if err := n.applyNodemaps(c); err != nil {
		n.log.Error("the nodemaps of before stay in force", "err", err)
	}
	for _, o := range n.osts() {
		evictRevoked(o.ost.Target(), c)
	}
	n.shareSpace(c)
}

// setClock takes the time of an MGS in another process: capabilities age by it, so that the clocks of hosts need not agree.
func (n *Node) setClock(nowNsec int64) {
	n.guardMu.Lock()
	defer n.guardMu.Unlock()
	if !n.hostsMGS {
		n.guard.SetClock(nowNsec)
	}
}

func (n *Node) setHostsMGS(hosts bool) {
	n.guardMu.Lock()
	defer n.guardMu.Unlock()
	n.hostsMGS = hosts
}
