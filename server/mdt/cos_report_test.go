package mdt

import (
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/store"
)

// uncommittedReport makes the file "f" in the root directory, whose only uncommitted change is a's report of its close.
func (l *losing) uncommittedReport(data ...*wirepb.DataExtent) (fid.FID, store.Transno) {
	l.t.Helper()
	f, handle := l.a.small("f", smallEnd)
	r := lastOf(f, handle, data...)
	r.Valid, r.MtimeSec, r.SetattrGen = sizeAndTimes, time.Now().Unix()+1, got(l.a.getattr(f))(l.t).Attr.SetattrGen
	l.c.commit()
	got(l.a.bring(r))(l.t)
	n := l.c.kv.Last()
	if n <= l.c.kv.Committed() {
		l.t.Fatal("the report has left nothing to commit")
	}
	return f, n
}

// TestUncommittedReportAndUnlink: another client's unlink waits for a report only at the level 2, and survives the reporter's loss either way.
func TestUncommittedReportAndUnlink(t *testing.T) {
	for name, x := range map[string]struct {
		level string
		data  []*wirepb.DataExtent
		waits bool
	}{
		"without data":        {"1", nil, false},
		"with data":           {"1", []*wirepb.DataExtent{bytesAt(0, 3, 'x')}, false},
		"commit_on_sharing=2": {"2", nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLosing(t, x.level)
			_, n := l.uncommittedReport(x.data...)
			got(l.b.unlink(root, fid.Root, "f", false))(t)
			if committed := l.c.kv.Committed() >= n; committed != x.waits {
				t.Errorf("the report is committed: %v, want %v", committed, x.waits)
			}
			if refused := l.lose(); refused != 0 {
				t.Errorf("%d replays are refused", refused)
			}
			wantKind(t, "lookup of the removed file", errorOf(l.b.lookup(root, fid.Root, "f")), status.NotExist)
		})
	}
}

func TestUncommittedReportAndFsync(t *testing.T) {
	l := newLosing(t, "1")
	f, n := l.uncommittedReport()
	wantKind(t, "fsync", l.b.do(wire.OpSync, &wirepb.SyncRequest{Seq: uint64(f.Seq), Oid: f.OID}, nil), status.OK)
	if l.c.kv.Committed() < n {
		t.Error("fsync has returned before the report was committed")
	}
}
