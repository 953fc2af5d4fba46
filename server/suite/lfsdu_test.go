package suite

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestLfsDuAgreesWithDu(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{extra: map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}})
	lfs := c.toolBinary(t) + " lfs "
	shell(t, c.mnt, `mkdir -p top/a/deep/er 'top/a b' top/empty; cd top; echo x >a/small; ln a/small a/link; ln -s small a/symlink
		head -c 3M /dev/urandom >a/deep/er/large; truncate -s 1G 'a b/sparse'; chown -R 4001 a/deep
		`+lfs+`mirror create -N2 -c 1 mirrored; head -c 1M /dev/urandom >mirrored; `+lfs+`sync .`)
	open, err := os.Create(c.mnt + "/top/a/being-written")
	must(t, err)
	defer open.Close()
	_, err = open.Write(pattern("open", 1<<20))
	must(t, err)
	must(t, open.Sync())

	for ours, theirs := range map[string]string{"top": "top", "-s top/": "-s top/", "--depth 2 top": "-d 2 top", "top/mirrored": "top/mirrored", "": ""} {
		if got, want := shell(t, c.mnt, lfs+"du "+ours+" | sort"), shell(t, c.mnt, "du "+theirs+" | sort"); got != want {
			t.Errorf("lfs du %s:\n%s\ndu:\n%s", ours, got, want)
		}
	}
	wantOutput(t, c.mnt, lfs+"du top | cut -f2 | tr '\\n' ,", "top/a/deep/er,top/a/deep,top/a,top/a b,top/empty,top,")
	deep := strings.Fields(shell(t, c.mnt, "du -s top/a/deep"))[0]
	wantOutput(t, c.mnt, lfs+"du -s --by user top/a | head -1 | tr '\\t' ' '", deep+" 4001 top/a")

	var total struct{ Space, Size, Inodes int }
	must(t, json.Unmarshal([]byte(shell(t, c.mnt, lfs+"du -s --json top")), &total))
	wantOutput(t, c.mnt, "for f in -B1 -b --inodes; do du -s $f top | cut -f1; done | xargs", fmt.Sprint(total.Space, total.Size, total.Inodes))
	for _, wrong := range []string{"--by group", "--depth -1", "-s --depth 2"} {
		wantOutput(t, c.mnt, lfs+"du "+wrong+" top 2>/dev/null || echo $?", "2")
	}
}
