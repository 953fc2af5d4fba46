package fusefs

import (
	"os"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/internal/procfs"
)

func TestGroupsOfThisThread(t *testing.T) {
	want, err := os.Getgroups()
	if err != nil {
		t.Fatal(err)
	}
	var g groupCache
	got := g.of(procfs.Mount(), groupKey{tid: uint32(os.Getpid()), uid: uint32(os.Getuid()), gid: uint32(os.Getgid())}).groups
	if len(got) != len(want) {
		t.Fatalf("groups %v, want %v", got, want)
	}
	for _, w := range want {
		if !slices.Contains(got, uint32(w)) {
			t.Errorf("group %d is missing in %v", w, got)
		}
	}
}

func TestAliveThreadIsNotDying(t *testing.T) {
	if dying, _ := procfs.Mount().Dying(uint32(os.Getpid())); dying {
		t.Fatal("this process is taken for dying")
	}
	if dying, _ := procfs.Mount().Dying(1 << 30); !dying {
		t.Fatal("a thread that does not exist is taken for alive")
	}
}
