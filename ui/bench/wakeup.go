package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/strakefs/strake/fs/wakeup"
)

// undisturbed waits until no other system than s keeps this machine's idle processors awake (--wakeup-latency): that would speed s
// up too. A process lets go within a second of its last requests.
func undisturbed(ctx context.Context, list []*system, s *system) error {
	for _, other := range list {
		if other == s {
			continue
		}
		for _, p := range other.list {
			var err error
			wait := await(ctx, p.name+" to let idle processors sleep", other.list, func() bool {
				var awake bool
				awake, err = holds(p.worker(), wakeup.Device)
				return !awake || err != nil
			})
			if err = errors.Join(wait, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// holds says whether a process has a file open.
func holds(pid int, file string) (bool, error) {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	list, err := os.ReadDir(dir)
	if err != nil {
		return false, fmt.Errorf("bench: %w", err)
	}
	for _, fd := range list {
		// One that is closed meanwhile is not held.
		if to, err := os.Readlink(filepath.Join(dir, fd.Name())); err == nil && to == file {
			return true, nil
		}
	}
	return false, nil
}
