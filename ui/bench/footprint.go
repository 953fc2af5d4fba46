package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/ui/param"
)

// figuresOf adds up, over processes, the numbers that match each pattern.
func figuresOf(ctx context.Context, list []*process, into map[string]*int64) error {
	for _, server := range list {
		p, err := paramsOf(ctx, server.cmd.Process.Pid)
		if err != nil {
			return err
		}
		for pattern, sum := range into {
			n, failed := sumOf(p, pattern)
			*sum, err = *sum+n, errors.Join(err, failed)
		}
		if err := errors.Join(err, p.Close()); err != nil {
			return err
		}
	}
	return nil
}

// setOnAll sets a parameter in each process.
func setOnAll(ctx context.Context, list []*process, pattern, value string) error {
	for _, server := range list {
		if err := server.ask(ctx, func(p *param.Process) error { return setParam(p, pattern, value) }); err != nil {
			return err
		}
	}
	return nil
}

// footprint is what servers take together, once their garbage is collected.
type footprint struct {
	heapBytes     int64
	residentBytes int64 // without mapped files: heap, stacks and the runtime's own
	databaseBytes int64 // pages in use
	locks         int64
}

// residentBytes is the memory of a process without its mapped files.
func (p *process) residentBytes() (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.worker()))
	_, line, _ := strings.Cut(string(text), "RssAnon:")
	var kib int64
	if _, bad := fmt.Sscan(line, &kib); bad != nil {
		return 0, fmt.Errorf("bench: memory of %s: %w", p.name, errors.Join(err, bad))
	}
	return kib << 10, nil
}

func footprintOf(ctx context.Context, list []*process) (f footprint, err error) {
	if err := setOnAll(ctx, list, "process.collect", "1"); err != nil {
		return f, err
	}
	for _, p := range list {
		resident, err := p.residentBytes()
		if err != nil {
			return f, err
		}
		f.residentBytes += resident
	}
	const pageBytes = 4096
	var unused int64
	err = figuresOf(ctx, list, map[string]*int64{"process.heap_bytes": &f.heapBytes, "ldlm.namespaces.*.lock_count": &f.locks,
		"osd-strake.*.database_bytes": &f.databaseBytes, "osd-strake.*.free_pages": &unused, "osd-strake.*.pending_pages": &unused})
	f.databaseBytes -= unused * pageBytes
	return f, err
}

// unitCosts is what the MDS takes for one inode and one lock, and what bounds the sums.
type unitCosts struct {
	Inodes             int     `json:"inodes"` // that were made and read
	InodeHeapBytes     float64 `json:"inode_heap_bytes"`
	InodeDatabaseBytes float64 `json:"inode_database_bytes"` // with its name; on disk, and in the page cache while it is cached
	DatabaseMaxBytes   int64   `json:"database_max_bytes"`
	Locks              int64   `json:"locks"` // that were held, each on an inode of its own
	LockHeapBytes      float64 `json:"lock_heap_bytes"`
	LockLimitMiB       int64   `json:"lock_limit_mib"`
}

// measureUnits weighs inodes and locks on a new MDS below dir: one that was used would give memory back meanwhile.
func measureUnits(ctx context.Context, dir string, count int) (u unitCosts, err error) {
	_, err = withSimClient(ctx, trial{dir: dir}, func(s *system, c *simClient) (err error) {
		u, err = weighUnits(ctx, s.list[:1], c, count)
		return err
	})
	return u, err
}

// weighUnits lets a client make and read count files in a new folder, then take a lock on each, and weighs the MDS in between.
func weighUnits(ctx context.Context, mds []*process, c *simClient, count int) (u unitCosts, err error) {
	var at [3]footprint
	if at[0], err = footprintOf(ctx, mds); err != nil {
		return u, err
	}
	folder, err := c.fill(ctx, "weighed", count, new(atomic.Int64))
	if err := errors.Join(err, c.commit(ctx)); err != nil {
		return u, err
	}
	for step, want := range [...]ldlm.Bits{0, simBits} {
		if err := fanOut(ctx, count, simInFlight, func(ctx context.Context, i int) error { return c.lookup(ctx, folder, i, want) }); err != nil {
			return u, err
		}
		if at[step+1], err = footprintOf(ctx, mds); err != nil {
			return u, err
		}
	}
	if u.Inodes, u.Locks = count, at[2].locks-at[1].locks; u.Locks < 1 {
		return u, errors.New("bench: the MDS has granted no lock")
	}
	u.InodeHeapBytes = float64(at[1].heapBytes-at[0].heapBytes) / float64(count)
	u.InodeDatabaseBytes = float64(at[1].databaseBytes-at[0].databaseBytes) / float64(count)
	u.LockHeapBytes = float64(at[2].heapBytes-at[1].heapBytes) / float64(u.Locks)
	err = figuresOf(ctx, mds, map[string]*int64{"ldlm.lock_limit_mb": &u.LockLimitMiB, "osd-strake.*.database_max_bytes": &u.DatabaseMaxBytes})
	return u, err
}

// String is two lines.
func (u unitCosts) String() string {
	return fmt.Sprintf("MDS, per inode (of %d): %.0f bytes of heap; %.0f bytes of database, cached by the kernel while it has room\n"+
		"MDS, per lock (of %d): %.0f bytes of heap; all locks are bounded by ldlm.lock_limit_mb = %d",
		u.Inodes, u.InodeHeapBytes, u.InodeDatabaseBytes, u.Locks, u.LockHeapBytes, u.LockLimitMiB)
}
