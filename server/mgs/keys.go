package mgs

import (
	"slices"

	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
)

// SetKeys replaces the keys of a new file system, and tells all nodes. authorities is that of wirepb.Config.
// It returns the version of the configuration that has them.
func (m *MGS) SetKeys(authorities []byte, permits permit.Keys) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.authorities = authorities
	m.signingGeneration = permits.Generation
	m.o.Guard.SetKeys(permits)
	m.announceLocked()
	return m.version
}

// Outdated names, in order, the connected peers of release 0.2.0 or earlier. They would not hear of new keys.
func (m *MGS) Outdated() (peers []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for s := range m.unpaged {
		if s.kind != rpc.KindTool {
			peers = append(peers, s.peer)
		}
	}
	slices.Sort(peers)
	return slices.Compact(peers)
}

// Unconfirmed names, in order, the targets whose servers have not applied a version, connected or not. Those of revoked nodes do not count.
func (m *MGS) Unconfirmed(version uint64) []string {
	names, _ := m.behind(version)
	return names
}
