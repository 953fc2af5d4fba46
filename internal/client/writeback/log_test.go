package writeback

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
)

func TestCut(t *testing.T) {
	start := time.Now()
	for name, c := range map[string]struct {
		count, bytes, unfinished int
		age                      time.Duration
		demanded, want           uint64
	}{
		"young":                 {count: 10},
		"old":                   {count: 10, age: delay, want: 10},
		"demanded":              {count: 10, demanded: 1, want: 10},
		"many":                  {count: 2000, want: wire.BatchChangesMax},
		"large":                 {count: 10, bytes: 64 << 10, want: 3},
		"50 small files fit":    {count: 50, bytes: 4096, age: delay, want: 50},
		"before an open file":   {count: 10, unfinished: 7, age: delay, demanded: 6, want: 6},
		"a file that stays so":  {count: 10, unfinished: 7, age: openDelay, want: 10},
		"an open file demanded": {count: 10, unfinished: 7, demanded: 7, want: 10},
	} {
		l := &log{demanded: c.demanded}
		for i := range c.count {
			l.add(&change{time: start, value: make([]byte, c.bytes), unfinished: i+1 == c.unfinished})
		}
		if got := l.cut(start.Add(c.age)); got != c.want {
			t.Errorf("%s: cut at %d, want %d", name, got, c.want)
		}
	}
}

func numbered(oid uint32) *inode {
	return &inode{attr: attr.Attr{FID: fid.FID{Seq: fid.SeqLast, OID: oid}}}
}

func TestRemovedInodesAreNotSent(t *testing.T) {
	top, dir, sub, file, old := numbered(1), numbered(2), numbered(3), numbered(4), numbered(5)
	create := func(n, in *inode) *change { return &change{kind: wire.ChangeCreate, n: n, dir: in, value: []byte("x")} }
	unlink := func(n, in *inode) *change { return &change{kind: wire.ChangeUnlink, n: n, dir: in} }
	for name, c := range map[string]struct {
		batch []*change
		sent  int
	}{
		"a tree":       {[]*change{create(dir, top), create(file, dir), unlink(file, dir), unlink(dir, top)}, 0},
		"an older one": {[]*change{unlink(old, top)}, 1},
		"logged":       {[]*change{create(file, top), {kind: wire.ChangeUnlink, n: file, dir: top, logged: true}}, 2},
		"has replaced": {[]*change{create(file, top), {kind: wire.ChangeRename, n: file, dir: top, toDir: top, replaced: old}, unlink(file, top)}, 3},
		"was needed": {[]*change{create(dir, top), create(sub, dir), create(file, sub), {kind: wire.ChangeRename, n: file, dir: sub, toDir: top},
			unlink(sub, dir), unlink(dir, top)}, 6},
	} {
		sent := 0
		for _, m := range new(encoder).encode(c.batch).Changes {
			if !m.Void {
				sent++
			} else if m.Ino != 0 || len(m.Value) > 0 || m.Dir == dir.ino() {
				t.Errorf("%s: a void change tells of its inode: %v", name, m)
			}
		}
		if sent != c.sent {
			t.Errorf("%s: %d changes are sent, want %d", name, sent, c.sent)
		}
	}
}

// TestSizeBoundsTheEncoding: a batch that is larger than a request may be would be lost.
func TestSizeBoundsTheEncoding(t *testing.T) {
	const most = 1<<32 - 1
	n, early, long := numbered(fid.Width-1), attr.Time{Sec: -1 << 62, Nsec: 1e9 - 1}, strings.Repeat("x", 255)
	for _, c := range []change{
		{kind: wire.ChangeSetattr, uid: most, gid: most, atime: early, mtime: early},
		{kind: wire.ChangeRename, dir: n, toDir: n, replaced: n, name: long, toName: long},
		{kind: wire.ChangeCreate, dir: n, name: long, value: slices.Repeat([]byte{1}, weightMax), written: time.Now()},
	} {
		c.n, c.time, c.mode, c.flags, c.job, c.by = n, time.Now(), most, most, []byte(long), origin{most, most, 0o777, ^attr.Caps(0), ^attr.Claims(0)}
		if got := new(encoder).encode([]*change{&c}).SizeVT(); got+12 > c.size() { // Indices and a layout's header may follow.
			t.Errorf("kind %d takes %d bytes, %d are counted", c.kind, got, c.size())
		}
	}
}

func TestAccessTimesAreNoLoss(t *testing.T) {
	var l log
	read, created := new(inode), new(inode)
	l.add(&change{kind: wire.ChangeAccess, n: read})
	l.add(&change{kind: wire.ChangeOpen})
	if first, _ := l.unstored(); first != nil {
		t.Error("a file that was only read counts as lost")
	}
	l.add(&change{kind: wire.ChangeCreate, n: created})
	l.add(&change{kind: wire.ChangeAccess, n: read})
	if first, last := l.unstored(); first != created || last != created {
		t.Error("another file than the new one counts as lost")
	}
}
