package cluster_test

import (
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/wire"
)

// mediumSize is that of a file which has outgrown the MDT.
const mediumSize = 200 << 10

// remoteReader is a mount that reads from the OSTs by request.
func remoteReader(t *testing.T, s *cluster) *sharer {
	m := s.sharer(t)
	must(t, statsEntry(t, m.reg, "osc.*.near_reads").Set("0"))
	return m
}

// readUntilPrefetched reads files until so many are on their way from the OST or cached, and returns the files that are left.
func readUntilPrefetched(t *testing.T, m *sharer, files []sharedFile, count int) []sharedFile {
	read := 0
	for ; m.figure("open_ahead_files")-m.figure("open_ahead_hits") < count; read++ {
		if read == len(files) {
			t.Fatal("nothing was opened ahead")
		}
		must(t, m.verify(&root, files[read], syscall.O_RDONLY))
	}
	until(t, "READs of files that are not open", func() bool { return m.sent(wire.OpRead) >= read+count })
	return files[read:]
}

func TestMediumFilesAreReadAheadAndFollowChanges(t *testing.T) {
	s := newCluster(t, clusterOptions{osts: 1})
	m, other := remoteReader(t, s), s.sharer(t)
	rest := readUntilPrefetched(t, m, m.list(other.publish("f", 12, mediumSize)), 3)
	for i := range rest {
		[]*sharer{other, m}[i%2].rewrite(&rest[i])
	}
	for _, f := range rest {
		must(t, m.verify(&root, f, syscall.O_RDONLY))
	}
}

func TestPrefetchedFilesAreReadFromTheCache(t *testing.T) {
	s := newCluster(t, clusterOptions{osts: 1})
	m := remoteReader(t, s)
	rest := readUntilPrefetched(t, m, m.list(s.sharer(t).publish("f", 12, mediumSize)), 3)
	for _, f := range rest {
		must(t, m.verify(&root, f, syscall.O_RDONLY))
	}
	if hits := m.data.Get(0).AheadHits(); hits < 2*(mediumSize-64<<10) {
		t.Errorf("%d bytes were read from the cache, want those of two files at least", hits)
	}
}

func TestReadsOfHeadersFetchNoWholeFiles(t *testing.T) {
	s := newCluster(t, clusterOptions{osts: 1})
	m := remoteReader(t, s)
	for _, f := range m.list(s.sharer(t).publish("f", 20, mediumSize)) {
		h, err := m.Open(t.Context(), &root, f.fid, syscall.O_RDONLY, new(attr.Attr))
		must(t, err)
		m.read(h, 4096)
		h.Release()
	}
	if opened, reads := m.figure("open_ahead_files"), m.sent(wire.OpRead); opened == 0 || reads > 0 {
		t.Errorf("%d files were opened ahead, with %d READs", opened, reads)
	}
}
