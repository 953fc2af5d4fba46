package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/check"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// TestCopiesAndDomainsAcrossRestarts: --copies is stored once, and --failure-domain counts at each start.
func TestCopiesAndDomainsAcrossRestarts(t *testing.T) {
	s := newCluster(t, clusterOptions{domains: []string{"a", "b"}})
	var mds *server.Node
	for _, flag := range []int{2, 0, 3} {
		s.mds.stop()
		s.mds.Config.Copies, s.mds.Stats = flag, stats.NewRegistry()
		mds = s.mds.start()
		until(t, fmt.Sprint("two copies in two domains with --copies ", flag), func() bool {
			return mds.Redundancy().DefaultCopies == 2 && mds.Redundancy().FailureDomains == 2
		})
	}
	s.osses[0].stop()
	s.osses[0].Config.FailureDomain = s.osses[1].Config.FailureDomain
	s.osses[0].start()
	until(t, "the new domain", func() bool {
		c, err := mds.View(t.Context())
		return err == nil && string(c.Targets[1].FailureDomain) == s.osses[1].Config.FailureDomain && mds.Redundancy().FailureDomains == 1
	})
}

// newMirroredCluster has the file f, with one stripe in two copies.
func newMirroredCluster(t *testing.T) (*stoppedCluster, []layout.Copy) {
	s := newCluster(t, clusterOptions{domains: []string{"a", "b"}})
	must(t, s.stats.Walk("lod.*.default_copies", func(e stats.Entry) error { return e.Set("2") }))
	m := s.kernelMount()
	_, err := run(t, 0, m.Dir(), "seq 40000 >f; sync f")
	must(t, errors.Join(err, unmount(t, m)))
	s.mds.stop()
	for _, oss := range s.osses {
		oss.stop()
	}
	made := &stoppedCluster{t, s.base}
	_, n := made.stripes("f")
	return made, slices.Collect(n.Layout.Objects)
}

func TestCheckOfCopies(t *testing.T) {
	whole, copies := newMirroredCluster(t)
	type damage func(*stoppedCluster, layout.Copy)
	onObject := func(fn func(store.Objects, fid.ObjectID) error) damage {
		return func(s *stoppedCluster, c layout.Copy) {
			s.device(fmt.Sprint("ost", c.OST), func(d *boltdev.Device, _ *store.Tx) { must(s.t, fn(d.Objects(), c.Object)) })
		}
	}
	remove := onObject(store.Objects.Remove)
	rotAt := func(offset int64) damage {
		return onObject(func(objects store.Objects, id fid.ObjectID) error {
			o, err := objects.Open(id)
			if err != nil {
				return err
			}
			return errors.Join(o.WriteAt([]byte("rot"), offset), o.Close())
		})
	}
	rot := rotAt(100_000)
	fail := func(s *stoppedCluster, c layout.Copy) {
		s.device("mdt0", func(d *boltdev.Device, tx *store.Tx) {
			file, k, v := s.inode(d, "f")
			var n record.Inode
			must(s.t, n.DecodeRecord(k, v))
			file.Layout.Unsettled = true
			file.Layout.Fail(c.Stripe, file.Layout.Gen)
			n.Layout = file.Layout.Append(nil)
			tx.Put(mdtTable(s.t, "inode"), k, n.AppendTo(nil))
			tx.Put(mdtTable(s.t, "heal_queue"), k, []byte{record.HealLayout})
			tx.Delete(mdtTable(s.t, "shapes"), []byte(record.IndexStateKey))
		})
	}
	for name, tc := range map[string]struct {
		damages       [2][]damage
		found         string
		lost, waiting int
	}{
		"sound":                  {},
		"one is missing":         {[2][]damage{{remove}}, "bad-copy", 0, 1},
		"one is damaged":         {[2][]damage{1: {rot}}, "bad-copy damaged-data", 0, 1},
		"both are damaged":       {[2][]damage{{rot}, {rot}}, "damaged-data damaged-data", 2, 0},
		"in different blocks":    {[2][]damage{{rot}, {rotAt(110_000)}}, "bad-copy bad-copy damaged-data damaged-data", 0, 2},
		"the failed one is gone": {[2][]damage{{fail, remove}}, "", 0, 0},
		"the failed one is left": {[2][]damage{{fail}, {remove}}, check.KindMissingObject, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := whole.copy(t)
			for i, list := range tc.damages {
				for _, apply := range list {
					apply(s, copies[i])
				}
			}
			// A copy that the repair had made anew would be reported as damaged-data, or be neither lost nor waiting.
			if all, sum := s.check(true); kindsOf(all) != tc.found || sum.Left != tc.lost || sum.Lost != tc.lost || sum.Waiting != tc.waiting {
				t.Errorf("%+v\n%+v", all, sum)
			}
		})
	}
}
