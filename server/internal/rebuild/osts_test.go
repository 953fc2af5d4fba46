package rebuild

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/osp"
)

// takeSignal reports whether a channel of newSignal was signalled, and resets it.
func takeSignal(signal chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

// moveToHostOf puts an OST into the failure domain that another one has begun with.
func (b *testbed) moveToHostOf(ost, other layout.OSTIndex) {
	b.objects.SetLocation(ost, osp.Location{Host: osp.TargetName("strake", other)})
}

func TestOSTTableReplacesTheViewOnlyAfterAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		old := b.osts.refresh()
		takeSignal(b.osts.poke)
		if b.osts.refresh() != old || takeSignal(b.osts.poke) {
			t.Error("there is a new view or a signal without a change")
		}
		b.moveToHostOf(1, 0)
		if v := b.osts.refresh(); v.osts[1].Domain != v.osts[0].Domain {
			t.Errorf("the view lacks the change: %+v", v.osts[1])
		}
		if !takeSignal(b.osts.poke) {
			t.Error("the new view was not signalled")
		}
		if old.osts[1].Domain == old.osts[0].Domain {
			t.Error("the old view has changed")
		}
	})
}

func TestOSTTableKeepsADowntimeAcrossARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const absent = 3 // The testbed serves no such OST.
		b := newTestbed(t)
		configure := func() {
			b.osts.delaySec.Store(100)
			b.must(b.objects.SetOST(absent, []string{osp.TargetName("strake", absent)}, true))
		}
		configure()
		time.Sleep(60 * time.Second)
		b.osts.noteDowntimes(b.osts.refresh())

		b.stopMDT()
		time.Sleep(time.Hour) // Time without an MDT does not count.
		b.startMDT(b.device)
		configure()
		time.Sleep(39 * time.Second)
		if o := b.osts.refresh().osts[absent]; !o.away || o.overdue {
			t.Errorf("after 99 s of 100 it is %+v", o)
		}
		time.Sleep(time.Second)
		if o := b.osts.refresh().osts[absent]; !o.overdue {
			t.Errorf("after 100 s it is %+v", o)
		}
	})
}
