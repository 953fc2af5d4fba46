package lfs

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/admin"
)

// masterTime is how long the master of quota has for an answer.
const masterTime = 15 * time.Second

// master is who keeps the limits of a file system, the MDT with index 0, asked through a mount.
type master struct {
	dir  string // a path on the mount
	wait time.Duration
}

// answered is what a call through the mount gives.
type answered[T any] struct {
	value T
	err   error
}

// patient runs a call that may wait for the MDT, and leaves it when time is up: it goes on waiting, until the process ends.
func patient[T any](m *master, call func() (T, error)) (T, error) {
	done := make(chan answered[T], 1)
	go func() {
		v, err := call()
		done <- answered[T]{v, err}
	}()
	select {
	case a := <-done:
		return a.value, a.err
	case <-time.After(m.wait):
		var none T
		return none, fmt.Errorf("%s has not answered for %v: is its server up?", m.name(), m.wait)
	}
}

// name is the target's. It is read off the list of mounts: the mount itself may not answer.
func (m *master) name() string {
	all, _ := mounts()
	full, err := filepath.Abs(m.dir)
	best := mount{}
	for _, one := range all {
		if _, ok := below(full, one.dir); ok && err == nil && len(one.dir) >= len(best.dir) {
			best = one
		}
	}
	if best.fsname == "" {
		return "MDT0000"
	}
	return admin.RootMDT(safe(best.fsname))
}

// mountsOf gives the mounts that paths are on, or all of this machine's when none is named.
func mountsOf(paths []string, wait time.Duration) ([]mount, error) {
	if len(paths) == 0 {
		return wantMounts(nil)
	}
	var out []mount
	for _, p := range paths {
		m, err := patient(&master{p, wait}, func() (mount, error) { return mountOf(p) })
		if err != nil {
			return nil, inPath([]string{p}, err)
		}
		out = append(out, m)
	}
	return out, nil
}

var errNoQuota = errors.New("this file system keeps no quota: its servers are of an older version")

// ask asks the master.
func (m *master) ask(q virtual.QuotaQuery) (*virtual.QuotaAnswer, error) {
	return patient(m, func() (*virtual.QuotaAnswer, error) {
		var a virtual.QuotaAnswer
		err := getJSON(m.dir, q.Name(), &a)
		switch {
		case errors.Is(err, errNotStrake), errors.Is(err, errNoValue):
			return nil, errNoQuota
		case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
			return nil, fmt.Errorf("only root may ask for the quota of others: %w", err)
		case err == nil && q.About != virtual.QuotaGrace && q.About != virtual.QuotaList && len(a.Reports) != 1:
			return nil, fmt.Errorf("the mount's answer is damaged: %s: %d reports", q.Name(), len(a.Reports))
		}
		return &a, err
	})
}

// set changes limits or grace times; nil gives an id's own limits up.
func (m *master) set(q virtual.QuotaQuery, s *virtual.QuotaSetting) error {
	_, err := patient(m, func() (struct{}, error) {
		if s == nil {
			return struct{}{}, again(func() error { return unix.Lremovexattr(m.dir, q.Name()) })
		}
		b, err := json.Marshal(s)
		if err != nil {
			return struct{}{}, err
		}
		return struct{}{}, again(func() error { return unix.Lsetxattr(m.dir, q.Name(), b, 0) })
	})
	switch {
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENODATA):
		return errNoQuota
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return fmt.Errorf("only root may set quota: %w", err)
	case errors.Is(err, unix.ERANGE):
		return fmt.Errorf("a limit or time is larger than there can be: %w", err)
	case errors.Is(err, unix.EINVAL):
		return fmt.Errorf("the file system does not take this: a soft limit must not be above its hard limit: %w", err)
	}
	return err
}
