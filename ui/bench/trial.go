package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// trial is strake started for one measurement: one MDS, two OSS and so many clients.
type trial struct {
	dir         string // folder on the disk to measure; empty: the temporary folder
	binary      string // empty: this program
	clients     int
	flags       []string // of the servers
	clientFlags []string
}

// run starts strake in a fresh folder below dir, lets measure work on it, stops it and removes the folder. After an error of measure data and
// logs stay, and the error says where. It blocks until done.
func (t trial) run(ctx context.Context, measure func(s *system) error) (machine, error) {
	base, err := os.MkdirTemp(t.dir, "strake-bench-")
	if err == nil {
		base, err = filepath.Abs(base) // As the kernel's list of mounts has it.
	}
	if err != nil {
		return machine{}, fmt.Errorf("bench: %w", err)
	}
	d := deployment{binary: t.binary, clients: t.clients, flags: t.flags, clientFlags: t.clientFlags}
	s, err := d.start(ctx, filepath.Join(base, "processes"))
	if err == nil {
		err = measure(s)
	}
	m := describe(ctx, base)
	if s != nil {
		if failed := err; failed != nil {
			return m, fmt.Errorf("%w (data and logs stay in %s)", errors.Join(failed, s.close(true)), base)
		}
		if err := s.close(false); err != nil {
			return m, err // something may still be mounted below base
		}
	}
	if err := errors.Join(err, os.RemoveAll(base)); err != nil {
		return m, fmt.Errorf("bench: %w", err)
	}
	return m, nil
}

// singleRequests are the clientFlags of experiments on what the MDT does for each create. A batch checks neither dependencies nor limits.
func singleRequests() []string { return []string{"-o", "nowriteback"} }
