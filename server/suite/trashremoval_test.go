package suite

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

func TestTrashRestoresOneRemoval(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 1})
	c.enableTrash(t, c.nodes[0].name)
	commit := func(t *testing.T, tree string) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		must(t, os.WriteFile(tree+"/sub/undo", nil, 0o644))
		must(t, os.Remove(tree+"/sub/undo"))
	}
	for i, removal := range []struct {
		name, script string
		then         func(t *testing.T, tree string)
	}{
		{name: "rm", script: "rm -r tree"},
		{name: "find", script: `find tree -depth -exec rm -d {} \;`},
		{name: "xargs", script: `find tree -type f | xargs -P3 -n1 sh -c 'rm "$0"; true'`},
		{name: "a commit after the rm", script: "rm tree/a tree/b", then: commit},
		{name: "a rename after the rm", script: "rm tree/a; touch new; mv new tree/b"},
		{name: "a journal and then the tree", then: func(t *testing.T, tree string) {
			commit(t, tree)
			must(t, os.RemoveAll(tree))
		}},
		{name: "a journal whose program lists its directory", script: "rm tree/a tree/b", then: func(t *testing.T, tree string) {
			must(t, os.WriteFile(tree+"/sub/db-journal", nil, 0o644))
			_, err := os.ReadDir(tree + "/sub")
			must(t, err)
			must(t, os.Remove(tree+"/sub/db-journal"))
		}},
		{name: "threads", then: func(t *testing.T, tree string) {
			var g errgroup.Group
			for _, name := range []string{"/a", "/b", "/sub/c"} {
				g.Go(func() error { return os.Remove(tree + name) })
			}
			must(t, g.Wait())
		}},
	} {
		t.Run(removal.name, func(t *testing.T) {
			const names = "find tree | sort"
			d := c.open777(t, fmt.Sprint(i))
			want := shell(t, d, "mkdir -p tree/sub; touch tree/a tree/b tree/sub/c tree/old; rm tree/old; "+names)
			shell(t, d, removal.script)
			if removal.then != nil {
				removal.then(t, d+"/tree")
			}
			list := c.lfs(t, "trash", "list", d)
			out := c.lfs(t, "trash", "restore", d+"/tree")
			if got := shell(t, d, names); got != want || !strings.Contains(out, "left: "+d+"/tree/old") {
				t.Errorf("%s%s\nhas:\n%s\nwant:\n%s", list, out, got, want)
			}
			if strings.Count(list, "# removed by") != 2 {
				t.Errorf("want two removals:\n%s", list)
			}
		})
	}
}

func TestTrashIsAvailableInDf(t *testing.T) {
	domains := map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}
	c := newCluster(t, layoutProcesses, clusterOptions{extra: domains})
	c.enableTrash(t, "mds")
	d := c.open777(t, "d")
	c.lfs(t, "project", "-sp", "7", d)
	c.lfs(t, "setquota", "-p", "7", "-B", "20M", "-I", "10", c.mnt)
	c.lfs(t, "mirror", "create", "-N2", "-c", "1", d+"/mirrored")
	shell(t, d, "head -c 4M /dev/urandom | tee mirrored >open; sync mirrored open")
	open, err := os.Open(d + "/open")
	must(t, err)
	defer open.Close()
	shell(t, d, "rm mirrored open")
	must(t, poll(time.Minute, func() error {
		s := statfsOf(t, d)
		avail := int64(s.Bavail) * s.Bsize
		if avail < 15<<20 || avail > 17<<20 || s.Ffree != 8 {
			return fmt.Errorf("%d bytes and %d inodes are available; only the open file should count", avail, s.Ffree)
		}
		return nil
	}))
}
