package fusefs

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/fusefs/internal/coherence"
	"golang.org/x/sys/unix"
)

// Feature is something that a mount uses of its kernel or its privileges, and can do without.
type Feature = coherence.Feature

// Features lists all that a mount probes for.
func Features() []Feature { return coherence.Features() }

// CheckPageSize refuses a kernel whose pages are larger than 64 KiB.
func CheckPageSize() error { return coherence.CheckPageSize() }

// Probe tells, by the names of Features, what a mount by this process would find. It reads the first request of a FUSE file system that it never
// attaches anywhere, which takes CAP_SYS_ADMIN.
func Probe() (map[string]bool, error) {
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoFuse, err)
	}
	config, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("probe of FUSE: %w", err), unix.Close(device))
	}
	defer unix.Close(config)
	// First, so that the end of the file system waits for no reply.
	defer unix.Close(device)
	for key, value := range map[string]int{"fd": device, "rootmode": 40000, "user_id": os.Geteuid(), "group_id": os.Getegid()} { // rootmode is read as octal.
		err = errors.Join(err, unix.FsconfigSetString(config, key, strconv.Itoa(value)))
	}
	request := make([]byte, smallBytes)
	if err = errors.Join(err, unix.FsconfigCreate(config)); err == nil {
		_, err = unix.Read(device, request)
	}
	if err != nil {
		return nil, fmt.Errorf("probe of FUSE: %w", err)
	}
	return coherence.Probed((*fuse.InitIn)(unsafe.Pointer(&request[0]))), nil
}
