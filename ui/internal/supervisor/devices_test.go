package supervisor

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
)

// A pipe without a reader polls as a FUSE connection without a mount does.
func TestAnEndedMountClaimsNoDevice(t *testing.T) {
	var ended, live [2]int
	for _, pipe := range []*[2]int{&ended, &live} {
		if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
			t.Fatal(err)
		}
		defer unix.Close(pipe[1])
	}
	defer unix.Close(live[0])
	if err := unix.Close(ended[0]); err != nil {
		t.Fatal(err)
	}
	mounts := []mounttab.Entry{{Device: "0:50"}, {Device: "0:51"}}
	if got := liveDevices(mounts, []int{ended[1], -1, live[1], -1}); !slices.Equal(got, []string{"0:51"}) {
		t.Errorf("the devices are %q", got)
	}
}
