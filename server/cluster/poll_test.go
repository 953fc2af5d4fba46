package cluster_test

import (
	"fmt"
	"testing"

	"github.com/strakefs/strake/fs/stats"
)

func TestOnePollCoversAServer(t *testing.T) {
	t.Parallel()
	const osts = 4
	s := newCluster(t, clusterOptions{noOSS: true})
	oss := s.addOSS("", osts)
	oss.Stats = stats.NewRegistry()
	running := oss.start()
	s.awaitRegistered(osts)
	for i := range osts {
		until(t, "the OST at the MDT", func() bool { return s.stateAtMDT(i) == "up" })
	}
	// flip returns when the MDT has heard of a change on every OST, which takes it one poll.
	degraded := 0
	flip := func() {
		degraded = 1 - degraded
		for i := range osts {
			must(t, statsEntry(t, oss.Stats, fmt.Sprintf("obdfilter.strake-OST%04x.degraded", i)).Set(fmt.Sprint(degraded)))
		}
		for i := range osts {
			until(t, "the change at the MDT", func() bool { return (s.stateAtMDT(i) == "degraded") == (degraded == 1) })
		}
	}
	until(t, "a round with fewer requests than OSTs", func() bool {
		flip() // The count begins right after a poll.
		before := running.Requests()
		flip()
		return running.Requests()-before < osts
	})

	oss.stop()
	for i := range osts {
		until(t, "the loss of a polled OST", func() bool { return s.stateAtMDT(i) == "down" })
	}
}
