package cluster_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/client/session"
)

// mountOnDemand starts a session with a value of max_eager_osts.
func (s *cluster) mountOnDemand(eagerMax int) *mount {
	s.t.Helper()
	return connect(s.t, s.mds.Config.Listen, session.Options{MaxEagerOSTs: &eagerMax})
}

// importStates has the index and the state of each of the mount's imports of OSTs.
func (m *mount) importStates() string {
	var states []string
	for _, c := range m.data.All() {
		text := statsEntry(m.t, m.reg, "osc."+c.Name()+"-osc.state").Text()
		states = append(states, fmt.Sprintf("%d:%s", c.Index(), strings.Fields(text)[1]))
	}
	return strings.Join(states, " ")
}

func (m *mount) wantImports(want string) {
	m.t.Helper()
	if got := m.importStates(); got != want {
		m.t.Fatalf("the imports are %q, want %q", got, want)
	}
}

func (m *mount) virtualJSON(name string, v any) {
	m.t.Helper()
	b, err := m.GetVirtual(bg, &root, fid.Root, name, nil)
	must(m.t, err)
	must(m.t, json.Unmarshal(b, v))
}

// awaitSameTotal waits until df shows the size that it shows on a mount which asks the OSTs. OSTs on one disk divide it as they register, and the
// MDT hears of that with its next poll.
func (m *mount) awaitSameTotal(eager *mount) (total uint64) {
	m.t.Helper()
	until(m.t, "the same df from the MDT as from the OSTs", func() bool {
		got, err := m.Statfs(bg, fid.Root)
		must(m.t, err)
		spaces, err := eager.data.Statfs(bg)
		must(m.t, err)
		total = got.Total
		divided := spaces.OSTs[0].Total*uint64(len(spaces.OSTs)) == spaces.Total
		return divided && total == spaces.Total && got.Avail > 0
	})
	return total
}

func onOST(index layout.OSTIndex) []byte {
	l := layout.Plain(1, 0)
	l.Components[0].StripeOffset = int32(index)
	return l.Append(nil)
}

func TestOnDemandConnectsOnlyToWhatIsUsed(t *testing.T) {
	for _, c := range []struct {
		name          string
		eagerMax      int
		before, after string
	}{
		{name: "with all OSCs", eagerMax: 2, before: "0:IDLE 1:IDLE 2:IDLE", after: "0:IDLE 1:FULL 2:IDLE"},
		{name: "with OSCs at first use", eagerMax: 0, before: "", after: "1:FULL"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newCluster(t, clusterOptions{osts: 3})
			m := s.mountOnDemand(c.eagerMax)
			m.reg.SetPermanent([]stats.Setting{{Pattern: "osc.*.max_dirty_mb", Value: "7"}}, func(_ string, err error) { t.Error(err) })
			m.awaitSameTotal(s.mount(false))
			must(t, m.SyncFS(bg))
			if m.TargetAway() {
				t.Error("an idle OST counts as away")
			}
			m.wantImports(c.before)

			h := m.createBy(onOST(1), "f", syscall.O_RDWR)
			defer h.Release()
			if !h.Reachable() {
				t.Error("a file on an idle OST counts as unreachable")
			}
			m.write(h, []byte("data"), 0)
			must(t, h.Fsync(bg))
			m.wantImports(c.after)
			if value := statsEntry(t, m.reg, "osc.*OST0001*.max_dirty_mb").Text(); value != "7" {
				t.Errorf("the permanent parameter has not reached the OSC, which has %s", value)
			}

			must(t, statsEntry(t, m.reg, "llite.*.max_eager_osts").Set("3"))
			until(t, "the connections to all OSTs", func() bool { return m.importStates() == "0:FULL 1:FULL 2:FULL" })
		})
	}
}

func TestOnDemandTakesStatesFromTheMDT(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	m := s.mountOnDemand(0)
	both := m.awaitSameTotal(s.m)
	s.stopOST(0)
	until(t, "the loss of the OST", func() bool { return s.stateAtMDT(0) == "down" })

	var info virtual.Info
	m.virtualJSON(virtual.About, &info)
	if osts := info.Targets[2:]; len(osts) != 2 || osts[0].State != virtual.Inactive || osts[1].State != virtual.Active {
		t.Errorf("the OSTs are %+v", osts)
	}
	var spaces []virtual.TargetSpace
	m.virtualJSON(virtual.Page(virtual.Space, 0), &spaces)
	if len(spaces) != 3 || spaces[1].Error == "" || spaces[2].Error != "" || spaces[2].Total != both/2 {
		t.Errorf("the spaces are %+v, of %d bytes in all", spaces, both)
	}
	m.virtualJSON(virtual.Page(virtual.Space, 1), &spaces)
	if len(spaces) != 1 || spaces[0].Name != "strake-OST0001" {
		t.Errorf("the page from OST 1 on is %+v", spaces)
	}
	if one, err := m.Statfs(bg, fid.Root); err != nil || one.Total != both/2 {
		t.Errorf("df shows %d of %d bytes: %v", one.Total, both, err)
	}
	m.wantImports("")
}

// A mount that has never tried the dead OST of a copy must find that out in each kind of call.
func TestOnDemandPassesOverADeadCopy(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(9000)
	f := s.file("f", 2, data)
	s.awaitSettled()
	version := func(m *mount) string {
		ctx, cancel := context.WithTimeout(bg, 20*time.Second)
		defer cancel()
		b, err := m.GetVirtual(ctx, &root, f, virtual.VersionNow, nil)
		must(t, err)
		return string(b)
	}
	if got, want := version(s.mountOnDemand(0)), version(s.m); got != want {
		t.Errorf("a mount without connections sees data version %s, the other %s", got, want)
	}
	s.stopOST(0)
	version(s.mountOnDemand(0))

	reader := s.mountOnDemand(0)
	h := reader.open(f, syscall.O_RDONLY)
	if !bytes.Equal(reader.read(h, len(data)), data) {
		t.Error("the read has other bytes")
	}
	h.Release()

	writer := s.mountOnDemand(0)
	h = writer.open(f, syscall.O_RDWR)
	defer h.Release()
	writer.write(h, []byte("new"), 0)
	must(t, h.Fsync(bg))
	if c := s.copies(f); c[0].State == layout.InSync || c[1].State != layout.InSync {
		t.Errorf("the copies are %+v", c)
	}
}

func TestOnDemandLetsGoOnlyOfWhatHoldsNothing(t *testing.T) {
	t.Parallel()
	s := newCluster(t, clusterOptions{osts: 2})
	m := s.mountOnDemand(1)
	m.reg.SetPermanent([]stats.Setting{{Pattern: "osc.*.idle_timeout", Value: "1"}}, func(_ string, err error) { t.Error(err) })
	locked, released := m.createBy(onOST(0), "locked", syscall.O_RDWR), m.createBy(onOST(1), "released", syscall.O_RDWR)
	defer locked.Release()
	defer released.Release()
	m.write(locked, []byte("locked"), 0)
	must(t, locked.Fsync(bg))
	m.write(released, []byte("first"), 0)
	c := m.data.Get(1)
	if c.HoldsNothing() {
		t.Error("an OSC with dirty data holds nothing")
	}
	_, err := c.Locks().Clear(bg)
	must(t, err)
	if unstable := statsEntry(t, m.reg, "osc.*OST0001*.unstable_stats"); c.HoldsNothing() && strings.Fields(unstable.Text())[1] != "0" {
		t.Error("an OSC with uncommitted data holds nothing")
	}
	until(t, "the disconnect", func() bool { return m.importStates() == "0:FULL 1:IDLE" })

	// The idle mount holds up neither the OST's recovery nor another writer, and its open file goes on.
	s.oss.restart()
	other := s.mount(false)
	h := other.open(released.FID(), syscall.O_RDWR)
	other.write(h, []byte("F"), 0)
	h.Release()
	m.write(released, []byte(", second"), 5)
	must(t, released.Fsync(bg))
	if got := string(m.read(released, 100)); got != "First, second" {
		t.Errorf("the file has %q", got)
	}
	must(t, m.SyncFS(bg))
	if n := statsValue(t, m.reg, "osc.*OST0001*.evictions"); n != 0 {
		t.Errorf("%d evictions", n)
	}
}
