package mgs

import (
	"slices"
	"time"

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

// ExpectReconnects says that the peers are about to connect anew, with new certificates. As after a failover, a peer whose connection ends within
// returnTime has that long to come back before it is reported as down.
func (m *MGS) ExpectReconnects() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reconnectsUntil = time.Now().Add(returnTime)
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
