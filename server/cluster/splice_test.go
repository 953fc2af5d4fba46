package cluster_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/check"
)

const splicedParam = "mdt.strake-MDT0000.spliced"

// spliced is what the MDT says of spliced files, after it was told to accept them if accept is set.
func (s *cluster) spliced(accept bool) (text string) {
	must(s.t, s.stats.Walk(splicedParam, func(e stats.Entry) (err error) {
		if accept {
			err = e.Set("accept")
		}
		text = strings.ReplaceAll(e.Text(), "\n", ", ")
		return err
	}))
	return text
}

func splicedIn(all []check.Finding) string {
	var paths []string
	for _, f := range all {
		if f.Kind == check.KindSpliced {
			paths = append(paths, f.Path)
		}
	}
	slices.Sort(paths)
	return strings.Join(paths, " ")
}

func (s *cluster) restartMDS() {
	s.mds.stop()
	s.stats = stats.NewRegistry()
	s.mds.Stats = s.stats
	s.mds.start()
}

func TestRestoreNamesSplicedFiles(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	m := s.mount(false)
	before, after := bytes.Repeat([]byte{'A'}, 100_000), bytes.Repeat([]byte{'B'}, 100_000)
	files := map[string]fid.FID{"small": m.put("small", before[:100])}
	changed := []string{"accepted", "cut", "removed", "rewritten"}
	for _, name := range append(changed, "chowned", "later", "same") {
		files[name] = m.put(name, before) // The OST has not committed it when the backup begins.
	}
	backup := filepath.Join(t.TempDir(), "backup")
	s.order("mdt.strake-MDT0000.backup", backup)
	for _, name := range changed {
		m.put(name, after)
	}
	m.put("small", after[:100])
	var a attr.Attr
	must(t, m.Setattr(t.Context(), &root, files["chowned"], &client.Setting{Valid: attr.ValidUID, Attr: attr.Attr{UID: 5}}, &a))
	stopped := s.halt(m)
	dir := s.mds.Config.Targets[0].Dir
	must(t, os.RemoveAll(dir))
	_, err := server.Restore(backup, dir, nil)
	must(t, err)
	const all = "/accepted /cut /removed /rewritten"
	if found, _ := stopped.check(false); splicedIn(found) != all {
		t.Errorf("before the first start: %+v", found)
	}

	s.restartMDS()
	s.restartMDS() // The OST is away at the first two starts.
	if text := s.spliced(true); !strings.HasPrefix(text, "undecided: 7 files") {
		t.Errorf("without the OST: %s", text)
	}
	s.oss.start()
	until(t, "the verdicts", func() bool { return !strings.Contains(s.spliced(false), "undecided") })
	m = s.mount(false)
	for _, name := range []string{"later", "accepted"} { // Neither makes a splice, nor ends one.
		h := m.open(files[name], syscall.O_RDWR)
		m.write(h, after, 100_000)
		m.write(h, after[:10], 0)
		m.finish(h)
	}
	if found := s.findings(t, false); splicedIn(found) != all {
		t.Errorf("while it runs: %+v", found)
	}
	m.put("rewritten", after)
	must(t, m.Unlink(t.Context(), &root, fid.Root, "removed", false))
	must(t, m.Setattr(t.Context(), &root, files["cut"], &client.Setting{Valid: attr.ValidSize}, &a))
	must(t, m.close(t.Context()))
	s.restartMDS()
	if text := s.spliced(false); text != "spliced: /accepted" {
		t.Errorf("after three have been dealt with: %s", text)
	}
	if text := s.spliced(true); text != "" {
		t.Errorf("after the last one is accepted: %s", text)
	}
}
