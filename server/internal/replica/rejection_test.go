package replica

import (
	"testing"
	"testing/synctest"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A follower whose log was rolled back rejects entries that it has confirmed. raft would answer each rejection with the same probe at once.
func TestLeaderIgnoresARejectionOfConfirmedEntries(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.commit(put("on all", "x"))
		synctest.Wait()
		_, term := s.leader()
		leader, follower := term.n, s.hosts[1]
		from := follower.g.identity().ID
		leader.mu.Lock()
		confirmed := leader.last
		leader.mu.Unlock()
		follower.crash()
		s.commit(put("on two", "x"))

		leader.mu.Lock()
		defer leader.mu.Unlock()
		for index, want := range map[uint64]bool{confirmed - 1: false, confirmed: false, confirmed + 1: true} {
			rejection := &pb.Message{Type: new(pb.MsgAppResp), From: &from, Term: new(leader.term), Index: &index, Reject: new(true)}
			if got := leader.takesLocked(rejection); got != want {
				t.Errorf("raft gets a rejection of entry %d: %v, want %v; the follower has confirmed %d", index, got, want, confirmed)
			}
		}
	})
}
