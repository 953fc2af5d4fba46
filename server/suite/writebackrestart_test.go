package suite

import (
	"errors"
	"os"
	"testing"
)

// TestDeferredOpensOutlastAClientRestart, although no call has used them since their inodes were released.
func TestDeferredOpensOutlastAClientRestart(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{mount: "writeback"})
	must(t, os.Mkdir(c.mnt+"/d", 0o755))
	files := map[*os.File][]byte{}
	for name, size := range map[string]int{"small": 1000, "large": 1 << 20} {
		f := openForTest(t, c.mnt+"/d/"+name, os.O_WRONLY|os.O_CREATE)
		files[f] = pattern(name, size)
		_, err := f.Write(files[f])
		must(t, err)
	}
	mustRestartClient(t, c.mnt)
	for f, data := range files {
		_, err := f.WriteString("end")
		must(t, errors.Join(err, f.Close()))
		must(t, differ(readPastCache(t, f.Name()), append(data, "end"...), 0))
	}
}
