package suite

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

// onOSTs gives a folder a default of one stripe, for tests of what OSTs do, and returns it.
func (c *cluster) onOSTs(t testing.TB, dir string) string {
	t.Helper()
	if !c.plain {
		c.lfs(t, "setstripe", "-c", "1", dir)
	}
	return dir
}

// TestDefaultLayout: a file begins on the MDT and spreads over the OSTs that there are; no attribute says what is usual; who asks for stripes gets a plain layout.
func TestDefaultLayout(t *testing.T) {
	small(t, func(t *testing.T, c *cluster) {
		c.real(t)
		dir := c.folder(t)
		says := func(path, want string, flags ...string) {
			t.Helper()
			if got := strings.Join(strings.Fields(c.lfs(t, append(append([]string{"getstripe"}, flags...), path)...)), " "); got != want {
				t.Errorf("getstripe %v %s: %q, want %q", flags, path, got, want)
			}
		}
		f, err := os.Create(dir + "/f")
		must(t, err)
		defer f.Close()
		says(dir, "65536 20971520 671088640 EOF", "-E")
		for i, stripes := range []int{0, 1, min(8, c.osts), min(32, c.osts)} {
			_, err = f.WriteAt([]byte("x"), []int64{64<<10 - 1, 64 << 10, 20 << 20, 640 << 20}[i])
			must(t, err)
			says(f.Name(), fmt.Sprint(stripes), "-c")
			if n, err := syscall.Listxattr(f.Name(), nil); n != 0 || err != nil {
				t.Errorf("with %d stripes it lists %d bytes of attributes (%v)", stripes, n, err)
			}
		}
		c.lfs(t, "setstripe", "-c", "2", dir)
		must(t, os.WriteFile(dir+"/plain", []byte("x"), 0o644))
		for _, path := range []string{dir, dir + "/plain"} {
			says(path, "1", "--component-count")
			says(path, "4194304", "-S")
		}
		if got := c.lfs(t, "find", dir, "-type", "f", "-L", "mdt"); strings.TrimSpace(got) != f.Name() {
			t.Errorf("find -L mdt: %q", got)
		}
	})
}

// TestMigrateDataOnTheMDT: off the MDT, onto it and between components of two sizes, while another mount has the file open, reads it and writes it.
func TestMigrateDataOnTheMDT(t *testing.T) {
	coherent(t, func(t *testing.T, m *mounts) {
		m.real(t)
		dirs := m.folders(t)
		for _, size := range []int{5000, 300 << 10} {
			name, want := fmt.Sprint("/", size), make([]byte, size)
			rand.Read(want)
			must(t, os.WriteFile(dirs[0]+name, want, 0o644))
			f, err := os.OpenFile(dirs[len(dirs)-1]+name, os.O_RDWR, 0)
			must(t, err)
			defer f.Close()
			for i, to := range []string{"-c 2", "-E 1M -L mdt -E eof", "-E 128K -L mdt -E eof", "", "-c 1", "-E 1M -L mdt"} {
				want[700*i]++
				_, err = f.WriteAt(want[700*i:][:1], int64(700*i))
				must(t, err)
				m.lfs(t, strings.Fields("migrate "+to+" "+dirs[0]+name)...)
				if onMDT := strings.Contains(m.lfs(t, "getstripe", dirs[0]+name), " mdt\n"); onMDT == strings.HasPrefix(to, "-c") {
					t.Errorf("after migrate %s it begins on the MDT: %v", to, onMDT)
				}
				for _, dir := range dirs {
					if got, err := os.ReadFile(dir + name); err != nil || !bytes.Equal(got, want) {
						t.Fatalf("after migrate %s: %d bytes that are not the %d written (%v)", to, len(got), size, err)
					}
				}
			}
		}
	})
}

// TestSmallFilesReachAHardLimit: beside a file on the OSTs. write(2) says EDQUOT, and what is deleted there is room on the MDT.
func TestSmallFilesReachAHardLimit(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{})
	const hard, large, each = 16 << 20, 6 << 20, 32 << 10
	c.lfs(t, "setquota", "-u", fmt.Sprint(limited), "-B", "16M", c.mnt)
	dir := c.open777(t, "d")
	_, err := writeAs(t, limited, dir+"/large", 1<<20, large)
	must(t, err)
	sum, files := large, 1
	for ; err == nil && sum <= hard; files++ {
		var n int
		n, err = writeAs(t, limited, fmt.Sprint(dir, "/", files), each, each)
		sum += n
	}
	if !errors.Is(err, syscall.EDQUOT) || strings.Contains(err.Error(), "close") || sum > hard || sum < hard-hard/64 {
		t.Fatalf("%d bytes under a limit of %d, then: %v", sum, hard, err)
	}
	c.usesSoon(t, limited, int64(sum), files)
	must(t, os.Remove(dir+"/large"))
	_, err = writeAs(t, limited, dir+"/again", each, each)
	must(t, err)
}
