package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
)

// TestUnlinkOutlivesTheFilesMaker: a gives a file the name "f", b removes that, and a is lost together with the MDT.
func TestUnlinkOutlivesTheFilesMaker(t *testing.T) {
	stored := func(l *losing, name string) fid.FID {
		defer l.c.commit()
		return l.a.must(fid.Root, name, reg|0o644)
	}
	for name, x := range map[string]struct {
		makeFile func(l *losing) fid.FID
		waits    bool
	}{
		"new and written": {makeFile: func(l *losing) fid.FID { return l.a.closedSmall("f", 3) }},
		"new and open": {makeFile: func(l *losing) fid.FID {
			f, _ := l.a.small("f", smallEnd)
			got(l.a.bring(dataOf(f, bytesAt(0, 3, 'x'))))(l.t)
			return f
		}},
		"new, and its reply may be lost": {waits: true, makeFile: func(l *losing) fid.FID { return l.a.must(fid.Root, "f", reg|0o644) }},
		"renamed and then written": {waits: true, makeFile: func(l *losing) fid.FID {
			f, _ := l.a.small("old", smallEnd)
			l.c.commit()
			got(l.a.rename(root, fid.Root, "old", fid.Root, "f", 0))(l.t)
			got(l.a.bring(dataOf(f, bytesAt(0, 3, 'x'))))(l.t)
			return f
		}},
		"renamed": {waits: true, makeFile: func(l *losing) fid.FID {
			f := stored(l, "old")
			got(l.a.rename(root, fid.Root, "old", fid.Root, "f", 0))(l.t)
			return f
		}},
		"new and renamed over an older file": {waits: true, makeFile: func(l *losing) fid.FID {
			stored(l, "f")
			f := l.a.closedSmall("new", 3)
			got(l.a.rename(root, fid.Root, "new", fid.Root, "f", 0))(l.t)
			return f
		}},
		"new and exchanged": {waits: true, makeFile: func(l *losing) fid.FID {
			stored(l, "f")
			f := l.a.closedSmall("new", 3)
			got(l.a.rename(root, fid.Root, "f", fid.Root, "new", mdd.RenameExchange))(l.t)
			return f
		}},
		"linked": {waits: true, makeFile: func(l *losing) fid.FID {
			f := stored(l, "old")
			got(l.a.link(root, f, fid.Root, "f"))(l.t)
			got(l.a.unlink(root, fid.Root, "old", false))(l.t)
			return f
		}},
		"new after a removal": {waits: true, makeFile: func(l *losing) fid.FID {
			stored(l, "f")
			got(l.a.unlink(root, fid.Root, "f", false))(l.t)
			return l.a.closedSmall("f", 3)
		}},
		"no longer immutable": {waits: true, makeFile: func(l *losing) fid.FID {
			f := stored(l, "f")
			got(l.a.setattr(root, f, attr.ValidFlags, &wirepb.Attr{Flags: uint32(attr.FlagImmutable)}, 0))(l.t)
			l.c.commit()
			got(l.a.setattr(root, f, attr.ValidFlags, &wirepb.Attr{}, 0))(l.t)
			return f
		}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLosing(t, "1")
			f := x.makeFile(l)
			made := l.c.kv.Last()
			got(l.b.unlink(root, fid.Root, "f", false))(t)
			if waited := l.c.kv.Committed() >= made; waited != x.waits {
				t.Errorf("the unlink has waited for a commit: %v, want %v", waited, x.waits)
			}
			next := l.b.must(fid.Root, "f", reg|0o644)
			if refused := l.lose(); refused != 0 {
				t.Errorf("%d replays are refused", refused)
			}
			wantKind(t, "getattr of the removed file", errorOf(l.b.getattr(f)), status.Stale)
			if found := fidOf(got(l.b.lookup(root, fid.Root, "f"))(t).Attr); found != next {
				t.Errorf("the name leads to %v, want %v", found, next)
			}
		})
	}
}
