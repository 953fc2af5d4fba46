package lockd

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// membersPerPoolLock bounds the members of all directory leases, by the locks that the pool is meant for. Both then take about the same memory.
const membersPerPoolLock = 8

// GrantDirLease gives a client a directory lease without members, and fills to. It returns nil if memory is short.
func (s *Server) GrantDirLease(e *env.Env, who Recipient, dir fid.FID, bits ldlm.Bits, to *wirepb.LockGrant) *ldlm.DirLease {
	if s.shared.full() || s.leasedFiles() >= membersPerPoolLock*s.pool.limit.Load() || !s.hasRoom(workOf(e), who.Client, true) {
		return nil
	}
	lease := s.ns.GrantDirLease(s.now(), who.Client.id, who.By, dir, bits)
	if lease != nil {
		wire.PutGrant(to, lease.Res, 0, &ldlm.Answer{Remote: lease.Handle, Desc: ldlm.Desc{Mode: ldlm.PR, Bits: bits}})
	}
	return lease
}

func (s *Server) dirLeases() int64 {
	leases, _ := s.ns.DirLeases()
	return leases
}

func (s *Server) leasedFiles() int64 {
	_, files := s.ns.DirLeases()
	return files
}
