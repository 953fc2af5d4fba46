package mdt

import (
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

func TestMtimeAfterARefusedTruncate(t *testing.T) {
	const former = 1000
	c := newCluster(t, windowed)
	cl, other := c.keeper(), c.keeper()
	setMtime := func(f fid.FID) { got(cl.setattr(root, f, attr.ValidMtime, &wirepb.Attr{MtimeSec: former}, 0))(t) }
	truncated := func(name string) fid.FID {
		f := cl.must(fid.Root, name, reg|0o644)
		setMtime(f)
		got(cl.setattr(root, f, attr.ValidSize, new(wirepb.Attr), 0))(t)
		return f
	}
	restore := func(by *client, f fid.FID, lastWrite int64) error {
		_, err := by.setattr(root, f, attr.ValidFormerMtime, &wirepb.Attr{MtimeSec: lastWrite}, 0)
		return err
	}
	wantKind(t, "by another client", restore(other, truncated("foreign"), 0), status.Invalid)
	touched := truncated("touched")
	setMtime(touched)
	wantKind(t, "after utimes", restore(cl, touched, 0), status.Invalid)
	shared := truncated("shared")
	got(other.open(root, shared, posix.OWronly))(t)
	wantKind(t, "beside another writer", restore(cl, shared, 0), status.Invalid)

	unwritten, written, later := truncated("unwritten"), truncated("written"), time.Now().Unix()+2
	succeeds(t, restore(cl, unwritten, former+1))
	succeeds(t, restore(cl, written, later))
	c.restart(true)
	recoverAll(t, cl, other)
	for f, want := range map[fid.FID]int64{unwritten: former, written: later} {
		if mtime := got(cl.getattr(f))(t).Attr.MtimeSec; mtime != want {
			t.Errorf("after a crash, %v has the mtime %d; want %d", f, mtime, want)
		}
	}
}
