package cluster_test

import (
	"cmp"
	"slices"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

func TestOpenAheadOrders(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	files := s.sharer(t).publish("f", 100, 100)
	for name, compare := range map[string]func(a, b sharedFile) int{
		"listing": func(_, _ sharedFile) int { return 0 },
		"inode":   func(a, b sharedFile) int { return cmp.Compare(a.fid.Ino(), b.fid.Ino()) },
		"name":    func(a, b sharedFile) int { return cmp.Compare(a.name, b.name) },
	} {
		t.Run(name, func(t *testing.T) {
			m := s.sharer(t)
			for _, f := range slices.SortedStableFunc(slices.Values(m.list(files)), compare) {
				must(t, m.verify(&root, f, syscall.O_RDONLY))
			}
			if n := m.fetches(); n > len(files)/4 {
				t.Errorf("%d files took %d requests", len(files), n)
			}
		})
	}
}

func TestOpenAheadFollowsChanges(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	m, other := s.sharer(t), s.sharer(t)
	rest := m.list(other.publish("f", 20, 100))
	for ; m.figure("open_ahead_files")-m.figure("open_ahead_hits") < 3; rest = rest[1:] {
		if len(rest) == 0 {
			t.Fatal("nothing was opened ahead")
		}
		must(t, m.verify(plainUser(), rest[0], syscall.O_RDONLY))
	}
	other.rewrite(&rest[0])
	other.chmod(rest[1], 0o600)
	other.remove(rest[2])
	must(t, m.verify(plainUser(), rest[0], syscall.O_RDONLY))
	if err := m.verify(plainUser(), rest[1], syscall.O_RDONLY); status.Of(err) != status.Access {
		t.Errorf("open of a file that has become private: %v", err)
	}
	if h, err := m.Open(t.Context(), plainUser(), rest[2].fid, syscall.O_RDONLY, new(attr.Attr)); err == nil {
		h.Release()
		t.Error("a removed file was opened")
	}
}

func TestOpenAheadLeavesUnreadableFiles(t *testing.T) {
	const private = 7 // The first batch covers this position.
	s := newCluster(t, clusterOptions{})
	m, owner := s.sharer(t), s.sharer(t)
	files := owner.list(owner.publish("f", 20, 100))
	owner.chmod(files[private], 0o600)
	for i, f := range m.list(files) {
		if err := m.verify(plainUser(), f, syscall.O_RDONLY); i != private {
			must(t, err)
		} else if batches := m.sent(wire.OpOpenAhead); status.Of(err) != status.Access || batches == 0 {
			t.Errorf("open of a private file after %d batches: %v", batches, err)
		}
	}
}

func TestOpenAheadMemoryLimit(t *testing.T) {
	const size = 60 << 10
	s := newCluster(t, clusterOptions{})
	m := s.sharer(t)
	m.set("max_read_ahead_mb", "1")
	most := 0
	for _, f := range m.list(s.sharer(t).publish("f", 56, size)) {
		must(t, m.verify(&root, f, syscall.O_NOATIME))
		most = max(most, m.figure("open_ahead_files")-m.figure("open_ahead_hits"))
	}
	if most == 0 || most*size > 1<<20 {
		t.Errorf("up to %d files of %d bytes were ahead of the reader, want some and at most 1 MiB", most, size)
	}
}
