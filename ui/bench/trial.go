package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// trial is strake started for one measurement: one MDS, two OSS and so many clients.
type trial struct {
	dir         string // folder on the disk to measure; empty: the temporary folder
	binary      string // empty: this program
	clients     int
	flags       []string // of the servers
	clientFlags []string
}

// run is withSystems for this one system.
func (t trial) run(ctx context.Context, measure func(s *system) error) (machine, error) {
	d := deployment{binary: t.binary, clients: t.clients, flags: t.flags, clientFlags: t.clientFlags}
	starters := func(ctx context.Context, base string) ([]starter, error) { return []starter{d.starter(ctx, base)}, nil }
	return withSystems(ctx, t.dir, starters, func(list []*system) error { return measure(list[0]) })
}

// starter starts one system. One that it returns with an error has to be closed too.
type starter func() (*system, error)

// lineup returns the starters of an experiment's systems, each of which gets a directory of its own below base.
type lineup func(ctx context.Context, base string) ([]starter, error)

// withSystems starts systems in a new directory below dir, lets measure work on them, stops them and removes the
// directory. After an error the data and logs stay, and the error says where.
func withSystems(ctx context.Context, dir string, systems lineup, measure func([]*system) error) (machine, error) {
	base, err := makeBase(dir)
	if err != nil {
		return machine{}, err
	}
	list, err := systems.start(ctx, base)
	if err == nil {
		err = measure(list)
	}
	m := describe(ctx, base)
	failed := err != nil
	for _, s := range list {
		err = errors.Join(err, s.close(failed))
	}
	hasLogs := slices.ContainsFunc(list, func(s *system) bool { return s.name != given })
	if failed && hasLogs {
		return m, fmt.Errorf("%w (data and logs stay in %s)", err, base)
	}
	if err != nil && !failed {
		return m, err // Something may still be mounted below base.
	}
	if err := errors.Join(err, os.RemoveAll(base)); err != nil {
		return m, fmt.Errorf("bench: %w", err)
	}
	return m, nil
}

// start returns the systems; with an error, those that have to be closed.
func (l lineup) start(ctx context.Context, base string) (list []*system, err error) {
	starters, err := l(ctx, base)
	if err != nil {
		return nil, err
	}
	for _, start := range starters {
		s, err := start()
		if s != nil {
			list = append(list, s)
		}
		if err != nil {
			return list, err
		}
	}
	return list, nil
}

// makeBase makes a new directory below dir, and returns its path as the kernel's list of mounts will have it.
func makeBase(dir string) (string, error) {
	base, err := os.MkdirTemp(dir, "strake-bench-")
	if err == nil {
		base, err = filepath.Abs(base)
	}
	if err == nil {
		base, err = filepath.EvalSymlinks(base)
	}
	if err != nil {
		return "", fmt.Errorf("bench: %w", err)
	}
	return base, nil
}

// singleRequests are the clientFlags of experiments on what the MDT does for each create. A batch checks neither dependencies nor limits.
func singleRequests() []string { return []string{"-o", "nowriteback"} }
