package mgs

import (
	"slices"
	"strings"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// ReplicasChanged announces a new version of the configuration because Options.Replicas has changed. It calls Options.Replicas, and does
// not wait for peers.
func (m *MGS) ReplicasChanged() { m.announce() }

func (m *MGS) replicas() []string {
	if m.o.Replicas == nil {
		return nil
	}
	return m.o.Replicas()
}

func (m *MGS) lineage() uint64 {
	if m.o.Lineage == nil {
		return 0
	}
	return m.o.Lineage()
}

// addReplicas lists the replicas in c. They also become addresses of the MDT, so that clients that predate Config.Replicas fail over.
func (m *MGS) addReplicas(c *wirepb.Config) {
	c.Lineage = m.lineage()
	for _, a := range m.replicas() {
		c.Replicas = append(c.Replicas, []byte(a))
		for _, t := range c.Targets {
			if t.Kind == KindMDT && !slices.ContainsFunc(t.Addresses, func(b []byte) bool { return string(b) == a }) {
				t.Addresses = append(slices.Clip(t.Addresses), []byte(a)) // The array is shared with the stored record.
			}
		}
	}
}

// atHome reports whether the peer is the MGS's own process or another replica.
func (s *session) atHome() bool {
	return strings.HasPrefix(s.conn.Address(), rpc.PipePrefix) || s.conn.Identity().ID == auth.HomeID
}
