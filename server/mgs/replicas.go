package mgs

import (
	"bytes"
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

// addReplicas makes the replicas addresses of the MDT, so that clients that predate Config.Replicas fail over.
func addReplicas(mdt *wirepb.Target, replicas [][]byte) {
	for _, a := range replicas {
		if !slices.ContainsFunc(mdt.Addresses, func(b []byte) bool { return bytes.Equal(a, b) }) {
			mdt.Addresses = append(slices.Clip(mdt.Addresses), a) // The array is shared with the stored record.
		}
	}
}

// isLocalOrReplica reports whether the peer is the MGS's own process or another replica.
func (s *session) isLocalOrReplica() bool {
	return strings.HasPrefix(s.conn.Address(), rpc.PipePrefix) || s.conn.Identity().ID == auth.HomeID
}
