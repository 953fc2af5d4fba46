package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/server/internal/raftlog"
	"github.com/strakefs/strake/store/boltdev"
)

// ForceStopped is Group.Force for a replica that does not run. It is for a group whose tables have a fault that
// keeps the MDT from starting. dev is the replica's database, open to write, and gets all of the log.
func ForceStopped(ctx context.Context, dataDir string, dev *boltdev.Device) (err error) {
	dir := filepath.Join(dataDir, DirName)
	id, err := readIdentity(dir)
	if err != nil {
		return err
	}
	if id.ID == 0 || id.Removed || id.LogLost || id.Forked {
		return fmt.Errorf("the replica in %s is no member with a sound log: use another one", dataDir)
	}
	log, err := raftlog.Open(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	s, err := finalState(log)
	if err != nil {
		return err
	}
	self := s.member(id.ID)
	if self.ID == 0 || s.forkedBy(dev.Last()) {
		return fmt.Errorf("the tables in %s are not those of a member: use another replica", dataDir)
	}
	if err := checkOthersStopped(ctx, s.Members, self.ID); err != nil {
		return err
	}
	_, last := log.Bounds()
	err = eachEntry(log, 0, last, func(e *pb.Entry) error {
		if changes := changesOf(e); changes != nil {
			return dev.Apply(ctx, changes)
		}
		return nil
	})
	if err == nil {
		err = dev.WaitStored(ctx, dev.Last())
	}
	if err != nil {
		return fmt.Errorf("the tables in %s cannot take their log (%w): use another replica", dataDir, err)
	}
	self.Voter = true
	return log.Rotate(new(s.forced(self, dev.Last(), time.Now())).snapshot())
}

// checkOthersStopped refuses a force while the server of another member runs, since that may have more, or serve clients.
// A tool on a stopped directory has no certificate, so it only sees whether the port is open.
func checkOthersStopped(ctx context.Context, members []member, self memberID) error {
	dialer := net.Dialer{Timeout: silentTicks * defaultTick}
	for _, m := range members {
		if m.ID == self {
			continue
		}
		for _, address := range m.Addresses {
			conn, err := dialer.DialContext(ctx, "tcp", address)
			if err != nil {
				continue
			}
			_ = conn.Close() // Nothing was sent.
			return fmt.Errorf("the server of the replica %s runs at %s, and may have newer changes: "+
				"repair a running group with --mgs, or stop all its servers, the leader last", m.Name, address)
		}
	}
	return ctx.Err()
}
