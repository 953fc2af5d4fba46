package suite

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/virtual"
	"golang.org/x/sys/unix"
)

// sameUsage waits until `lfs quota` says of every user, group and project what the files of the mount add up to, in space and in inodes. What was deleted or
// given away, and the last reports of closed files, travel by themselves. Nothing may be open without a name.
func (c *cluster) sameUsage(t testing.TB) {
	t.Helper()
	err := poll(40*time.Second, func() error {
		want, err := usageBelow(c.mnt)
		if err != nil {
			return err
		}
		got := map[string]usage{}
		for _, kind := range []string{"-u", "-g", "-p"} {
			for id, row := range c.quotaRow(t, "-a", "-n", kind, c.mnt) {
				if u := (usage{row[0], row[4]}); u != (usage{}) {
					got[kind+" "+id] = u
				}
			}
		}
		if !maps.Equal(got, want) {
			return retry("KiB and inodes: the files have %v, charged are %v", want, got)
		}
		return nil
	})
	if err != nil {
		t.Error(err) // The checks that follow tell which side is wrong.
	}
}

type usage struct{ kib, inodes int }

// usageBelow adds up the inodes of a tree by "-u 1000", "-g 1000" and "-p 7".
func usageBelow(dir string) (map[string]usage, error) {
	sum, blocks, seen := map[string]usage{}, map[string]int{}, map[uint64]bool{}
	return sum, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err = errors.Join(err, unix.Lstat(path, &st)); err != nil || seen[st.Ino] {
			return err
		}
		seen[st.Ino] = true
		var project virtual.ProjectInfo
		b := make([]byte, 256)
		n, err := unix.Lgetxattr(path, virtual.Project, b)
		if err == nil {
			err = json.Unmarshal(b[:n], &project)
		}
		for _, id := range []string{spaceName("-u", st.Uid), spaceName("-g", st.Gid), spaceName("-p", project.ID)} {
			blocks[id] += int(st.Blocks)
			sum[id] = usage{blocks[id] / 2, sum[id].inodes + 1}
		}
		return err
	})
}

// Usage follows whole trees to other owners and projects, and files that are moved between projects, replaced, or linked, by two mounts.
func TestUsageFollowsOwnersAndProjects(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{osts: 4, clients: 2})
	bin, err := strakeBinary()
	must(t, err)
	for i, script := range []string{
		"mkdir a b; lfs setstripe -c 4 -S 64K a; for n in 1 5000 70000 900000; do head -c $n /dev/zero | tee a/$n >b/$n; done; ln a/5000 a/link; sync a/* b/*",
		"lfs project -srp 7 a; lfs project -srp 8 b; chown -R 1000:2000 a; chown -R 1001:2001 b",
		"mv a/900000 b/70000; mv b/1 b/5000; rm a/5000; sync b/*",
		"lfs migrate -c 2 b/*; lfs project -rp 7 b; chgrp -R 2000 b",
		// Who has a file open does not hear of its new owner, and writes into a component that has no objects yet.
		"lfs setstripe -E 1M -E eof f; exec 3>f; echo >&3; chown 1002 " + c.mounts()[1] + "/f; head -c 2M /dev/zero >&3; sync f",
	} {
		shell(t, c.mounts()[i%2], strings.ReplaceAll(script, "lfs ", bin+" lfs "))
		c.sameUsage(t)
	}
}

// With a flush a host's file system adds blocks to its own figure, for its tables. What files that were closed just before an OSS died take
// afterwards is what their owner is charged all the same.
func TestSpaceIsWhatIsChargedAfterAnOSSDied(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	d := c.open777(t, "d")
	as(t, limited, limited, nil, func() {
		for i := range 20 {
			f, err := os.Create(filepath.Join(d, fmt.Sprint(i)))
			must(t, err)
			for piece := range 12 { // more than an inode of ext4 has places for
				_, err = f.WriteAt(make([]byte, 4096), int64(piece)<<20)
				must(t, err)
			}
			must(t, f.Close())
		}
	})
	c.killServers(t, "oss0", "oss1")
	var again []*os.File // These are written meanwhile, on the MDT alone: their writer hears nothing from an OST.
	for i := range 10 {
		f := openForBoth(t, filepath.Join(d, fmt.Sprint(i)), 0)
		putAt(t, f, []byte("x"), 5000)
		again = append(again, f)
	}
	must(t, c.startServers("oss0", "oss1"))
	shell(t, d, "cat 1? >/dev/null")
	for _, f := range again {
		must(t, f.Close())
	}
	c.sameUsage(t)
}
