package supervisor

import (
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
)

// descriptorsPerMount is how many the first worker leaves for each mount. The first of them is its FUSE connection.
const descriptorsPerMount = 2

// liveDevices returns the devices of the mounts that still exist. The kernel gives the number of an unmounted one to the next mount,
// which may be another client's.
func liveDevices(mounts []mounttab.Entry, descriptors []int) (devices []string) {
	known := len(descriptors) == descriptorsPerMount*len(mounts)
	for i, m := range mounts {
		if !known || !hasEnded(descriptors[descriptorsPerMount*i]) {
			devices = append(devices, m.Device)
		}
	}
	return devices
}

func hasEnded(connection int) bool {
	polled := []unix.PollFd{{Fd: int32(connection)}}
	_, err := unix.Poll(polled, 0)
	return err == nil && polled[0].Revents&unix.POLLERR != 0
}
