package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/check"
)

// put writes a file in the root from its start.
func (m *mount) put(name string, b []byte) fid.FID {
	m.t.Helper()
	h := m.create(name, syscall.O_RDWR)
	m.write(h, b, 0)
	must(m.t, h.FlushFor(m.t.Context(), 0))
	h.Release()
	return h.FID()
}

func (s *cluster) halt(m *mount) *stoppedCluster {
	must(s.t, m.close(s.t.Context()))
	s.oss.stop()
	s.mds.stop()
	return &stoppedCluster{s.t.(*testing.T), s.base}
}

// findings checks the running file system.
func (s *cluster) findings(t *testing.T, repair bool) (all []check.Finding) {
	set := s.connect(t)
	_, err := set.Check(t.Context(), check.Options{Repair: repair, Settle: time.Millisecond, Report: func(f check.Finding) { all = append(all, f) }})
	must(t, errors.Join(err, set.Close()))
	return all
}

func TestCheckFindsWhatDoesNotOpen(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	stopped := s.halt(s.mount(false))
	for _, name := range []string{"mdt0/meta.db", "ost0/config", "ost0/node.pem"} {
		must(t, os.WriteFile(filepath.Join(stopped.base, name), []byte("\xff\xff"), 0o600))
	}
	for _, repair := range []bool{false, true} {
		all, sum := stopped.check(repair)
		if kindsOf(all) != "bad-file bad-file damaged-database" || repair && sum.Left != 2 {
			t.Errorf("repair %v: %+v", repair, all)
		}
	}
}
