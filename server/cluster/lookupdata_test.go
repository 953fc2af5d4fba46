package cluster_test

import (
	"path"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
)

// newSmallFileReader returns a mount that has read one of the writer's files, so that its next lookups ask for bytes.
func newSmallFileReader(t *testing.T, s *cluster, writer *sharer) *sharer {
	reader := s.sharer(t)
	must(t, reader.verify(plainUser(), writer.publish(path.Base(t.Name()), 1, 100)[0], syscall.O_RDONLY))
	return reader
}

// bytesOfLookups looks files up, and returns how many of their bytes the MDT has sent for that.
func (m *sharer) bytesOfLookups(s *cluster, who *mdc.Caller, files ...sharedFile) int {
	m.t.Helper()
	before := statsValue(m.t, s.stats, "mdt.*.read_bytes")
	for _, f := range files {
		must(m.t, m.Lookup(m.t.Context(), who, fid.Root, f.name, new(attr.Attr)))
	}
	return statsValue(m.t, s.stats, "mdt.*.read_bytes") - before
}

func TestLookupBringsSmallFilesWhileTheyAreRead(t *testing.T) {
	const size, inAdvance = 3901, 8
	s := newCluster(t, clusterOptions{})
	writer := s.sharer(t)
	files := writer.publish("f", 40, size)
	read, scanned := files[:20], files[20:]
	reader := newSmallFileReader(t, s, writer)
	before := reader.fetches()
	for _, f := range read {
		must(t, reader.verify(plainUser(), f, syscall.O_RDONLY))
	}
	if n := reader.fetches() - before; n != len(read) {
		t.Errorf("looking up and reading %d files took %d requests", len(read), n)
	}
	if n := reader.bytesOfLookups(s, plainUser(), scanned...); n != inAdvance*size {
		t.Errorf("%d lookups without an open have fetched %d bytes, want those of %d files", len(scanned), n, inAdvance)
	}
}

func TestBytesOfALookupFollowChanges(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	for name, change := range map[string]func(reader, writer *sharer, f *sharedFile){
		"by another mount": func(_, writer *sharer, f *sharedFile) { writer.rewrite(f) },
		"by this mount":    func(reader, _ *sharer, f *sharedFile) { reader.rewrite(f) },
		"after a restart": func(_, writer *sharer, f *sharedFile) {
			s.restartMDS()
			writer.rewrite(f)
		},
	} {
		t.Run(name, func(t *testing.T) {
			writer := s.sharer(t)
			f := writer.publish(name, 1, 100)[0]
			reader := newSmallFileReader(t, s, writer)
			if n := reader.bytesOfLookups(s, plainUser(), f); n != len(f.text) {
				t.Fatalf("the lookup has brought %d of %d bytes", n, len(f.text))
			}
			change(reader, writer, &f)
			must(t, reader.verify(plainUser(), f, syscall.O_RDONLY))
		})
	}
}

func TestLookupBringsNoBytesThatItsCallerMayNotRead(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	writer := s.sharer(t)
	f := writer.publish("private", 1, 100)[0]
	writer.chmod(f, 0o600)
	reader := newSmallFileReader(t, s, writer)
	searcher := plainUser()
	searcher.Claims |= attr.ClaimChecked // The kernel has let it search the directory.
	if n := reader.bytesOfLookups(s, searcher, f); n != 0 {
		t.Errorf("the lookup has brought %d bytes", n)
	}
	if err := reader.verify(plainUser(), f, syscall.O_RDONLY); status.Of(err) != status.Access {
		t.Errorf("the open: %v", err)
	}
}
