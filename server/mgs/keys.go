package mgs

import (
	"context"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
)

// SetKeys replaces the keys of a new file system, and tells all nodes. authorities is that of wirepb.Config.
func (m *MGS) SetKeys(authorities []byte, permits permit.Keys) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.authorities = authorities
	m.o.Guard.SetKeys(permits)
	m.announceLocked()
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

// AwaitServers is Announce for a change that makes the servers connect anew: it also waits for those that are not connected.
func (m *MGS) AwaitServers(ctx context.Context) []string {
	version := m.announce()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		if names, _ := m.behind(version); len(names) == 0 || ctx.Err() != nil {
			return names
		}
		<-tick.C
	}
}
