package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/ui/bench/load"
	"github.com/strakefs/strake/ui/param"
)

const (
	tablesBar  = 0.98
	idleMounts = 10
	mountMiB   = 4   // that a further idle mount of a process may take
	processMiB = 32  // and a further client process
	listSlice  = 500 // entries
	mdTasks    = 16
	mdItems    = 4 // of a task in a slice
	// inodeLoadMax is how many inodes a chain may have on average: those that fit into its first bucket, a cache line.
	inodeLoadMax = 5
)

// tables is LU-7689: what idle mounts take, and whether tables of a server's size would be faster.
func (r *seedRun) tables(ctx context.Context) error {
	if err := errors.Join(r.s.furtherOSS(ctx, 2), r.s.furtherOSS(ctx, 3)); err != nil {
		return err
	}
	r.servers = slices.Clone(r.s.list)
	if err := r.idleMemory(ctx); err != nil {
		return err
	}
	f := r.found
	md := f.about(tablesBar, "md, %d tasks, limited/unlimited", mdTasks)
	spells := []spell{spellOf(func() error { return r.bothTables(ctx, func(m tablePair) error { return r.mdRounds(ctx, m, md) }) }, md)}
	var table [2]tableSize
	folders := map[uint32]string{}
	for _, stripes := range [...]uint32{0, 1, 4} {
		folder, err := r.striped(ctx, stripes, r.files)
		if err != nil {
			return err
		}
		folders[stripes] = folder
		cold := f.about(tablesBar, "ls -l cold, stripes %d, limited/unlimited", stripes)
		warm := f.about(tablesBar, "ls -l warm, stripes %d, limited/unlimited", stripes)
		spells = append(spells, spellOf(func() error {
			return r.bothTables(ctx, func(m tablePair) error {
				err := errors.Join(r.listRounds(ctx, m, folder, cold), r.listRounds(ctx, m, folder, warm))
				for arm := 0; arm < len(table) && err == nil; arm++ {
					table[arm], err = hashStats(ctx, r.mounters()[0], fmt.Sprintf("llite.*-%d.objects", m.numbers[arm]))
				}
				return err
			})
		}, cold, warm))
	}
	if err := r.decide(ctx, spells...); err != nil {
		return err
	}
	ours, control := table[armOurs], table[armControl]
	f.beside("longest chain, unlimited and limited", "130 and 221", "%d and %d", control.longest, ours.longest)
	f.beside("chains", "limited to 524,288", "%d and %d, for %d inodes", control.chains, ours.chains, ours.entries)
	if ours.chains > 0 || !builtWithRaceDetector() { // Such a build does not count chains.
		f.atMost("inodes per chain after a listing", ours.load(), inodeLoadMax)
	}
	return errors.Join(r.wholeListing(ctx, 0, "10 million in 25 min", folders[0]), r.wholeListing(ctx, 4, "10 million in 40 min", folders[4]))
}

func builtWithRaceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// mountPoint is the folder for the experiment's mount with an index.
func (r *seedRun) mountPoint(index int) string {
	return filepath.Join(r.s.base, fmt.Sprint("mnt", index))
}

// withClient runs a new client process with count mounts, beside those that there are, until use returns.
func (r *seedRun) withClient(ctx context.Context, count int, flags []string, use func() error) error {
	s, oss, first := r.s, r.servers[1], len(r.s.mnts)
	trust := []string{"--insecure"}
	if overTLS(ctx) {
		trust = []string{"--token", oss.flagValue("--token"), "--cert-dir", oss.flagValue("--cert-dir")}
	}
	args := slices.Concat([]string{oss.cmd.Args[0], "--role=client", "--mgs", oss.flagValue("--mgs")}, trust, singleRequests(), flags)
	for i := range count {
		dir := r.mountPoint(first + i)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("bench: %w", err)
		}
		s.mnts, args = append(s.mnts, dir), append(args, "--mount", dir)
	}
	err := s.start(fmt.Sprint("client", first), nil, args...)
	for _, dir := range s.mnts[first:] {
		if err == nil {
			err = errors.Join(s.awaitMount(ctx, dir), unix.Statfs(dir, new(unix.Statfs_t))) // It has spoken to every target then.
		}
	}
	if err == nil {
		err = use()
	}
	if err != nil {
		return err // The system's close takes process and mounts away.
	}
	last := s.list[len(s.list)-1]
	s.list = s.list[:len(s.list)-1]
	if err = last.stop(); err == nil {
		s.mnts = s.mnts[:first]
	}
	return err
}

func (r *seedRun) largeTables(index int) []string {
	return []string{faultInjection, "--large-tables", r.mountPoint(index)}
}

// idleMemory weighs one mount, ten of one process, ten processes, and one mount of the control.
func (r *seedRun) idleMemory(ctx context.Context) error {
	var one, mounts, processes, large float64
	weigh := func(mib *float64) func() error {
		return func() (err error) { *mib, err = privateMiB(r.mounters()); return err }
	}
	nested := weigh(&processes)
	for range idleMounts {
		inner := nested
		nested = func() error { return r.withClient(ctx, 1, nil, inner) }
	}
	err := errors.Join(r.withClient(ctx, 1, nil, weigh(&one)), r.withClient(ctx, idleMounts, nil, weigh(&mounts)), nested(),
		r.withClient(ctx, 1, r.largeTables(0), weigh(&large)))
	f, mount, process := r.found, (mounts-one)/(idleMounts-1), (processes-one)/(idleMounts-1)
	f.beside("an idle mount, unlimited -> limited", "128 MiB -> 8 MB of table", "%.1f -> %.1f MiB with its process", large, one)
	f.beside("10 idle mounts", "-", "%.1f MiB in one process, %.1f MiB in ten", mounts, processes)
	f.atMost("MiB for a further idle mount", mount, mountMiB)
	f.atMost("MiB for a further client process", process, processMiB)
	return err
}

// privateMiB is the resident memory of processes and their children, garbage included, without what each shares with others: the binary's pages.
func privateMiB(list []*process) (mib float64, err error) {
	var pids []string
	for _, p := range list {
		pids = append(pids, fmt.Sprint(p.cmd.Process.Pid))
		pids = append(pids, p.children()...)
	}
	for _, pid := range pids {
		text, err := os.ReadFile("/proc/" + pid + "/smaps_rollup")
		for _, field := range [...]string{"Private_Clean:", "Private_Dirty:"} {
			_, line, _ := strings.Cut(string(text), field)
			var kib float64
			if _, bad := fmt.Sscan(line, &kib); bad != nil {
				return 0, fmt.Errorf("bench: memory of process %s: %w", pid, errors.Join(err, bad))
			}
			mib += kib / 1024
		}
	}
	return mib, nil
}

// tableSize is a part of a table's hash_stats. What the table does not count is 0.
type tableSize struct{ chains, entries, longest int }

// load is the entries per chain.
func (t tableSize) load() float64 { return float64(t.entries) / float64(max(t.chains, 1)) }

// hashStats reads the hash_stats of a table. They may be a second old, or more on a slow host.
func hashStats(ctx context.Context, of *process, table string) (size tableSize, err error) {
	text, err := answerOf(ctx, of, func(p *param.Process) ([]param.Node, error) { return p.Get(table+".hash_stats", false) })
	if err != nil {
		return size, err
	}
	head, rest, _ := strings.Cut(text, "\n")
	names, values := strings.Fields(head), strings.Fields(rest)
	for name, into := range map[string]*int{"cur": &size.chains, "count": &size.entries, "maxdep": &size.longest} {
		i := slices.Index(names, name)
		if i < 0 || i >= len(values) {
			return size, fmt.Errorf("bench: %s.hash_stats has no column %s", table, name)
		}
		if values[i] == "-" {
			continue
		}
		if *into, err = strconv.Atoi(values[i]); err != nil {
			return size, fmt.Errorf("bench: %s of %s.hash_stats: %w", name, table, err)
		}
	}
	return size, nil
}

// tableWith is hashStats, once they are recent enough to show a number of entries.
func tableWith(ctx context.Context, of *process, table string, entries int) (size tableSize, err error) {
	late := await(ctx, fmt.Sprint(entries, " entries in ", table), []*process{of}, func() bool {
		size, err = hashStats(ctx, of, table)
		return err != nil || size.entries >= entries
	})
	return size, errors.Join(late, err)
}

// striped makes a folder of empty files with so many objects each, and returns its name.
func (r *seedRun) striped(ctx context.Context, stripes uint32, count int) (string, error) {
	c, err := r.simulated(ctx)
	if err != nil {
		return "", err
	}
	r.now.begin("making %d files with %d stripes", count, stripes)
	name, what := fmt.Sprintf("%dx%d", count, stripes), mdc.Creation{Mode: unix.S_IFDIR | 0o755}
	if l := layout.Plain(stripes, 0); stripes > 0 {
		what.Layout = l.Append(nil)
	}
	var folder mdc.Entry
	if err := c.mdc.Create(ctx, &c.who, fid.Root, name, &what, &folder); err != nil {
		return "", err
	}
	err = fanOut(ctx, count, simInFlight, func(ctx context.Context, i int) error {
		r.now.count.Add(1)
		return c.mknod(ctx, folder.Attr.FID, i, 0)
	})
	return name, errors.Join(err, c.commit(ctx))
}

// tablePair is two mounts of one process, by arm: their folders, and their numbers in it.
type tablePair struct {
	dirs    [2]string
	numbers [2]int
}

// bothTables gives use a new client process with a mount for each arm, each with the cache that a mount has alone. A coin says which is mounted first.
func (r *seedRun) bothTables(ctx context.Context, use func(tablePair) error) error {
	ours := rand.IntN(2)
	m, flags := tablePair{[2]string{r.mountPoint(ours), r.mountPoint(1 - ours)}, [2]int{ours, 1 - ours}}, r.largeTables(1-ours)
	if r.same {
		flags = nil
	}
	return r.withClient(ctx, 2, flags, func() error {
		const cache = "llite.*.max_cached_objects_mb"
		var both int64
		if err := figuresOf(ctx, r.mounters(), map[string]*int64{cache: &both}); err != nil {
			return err
		}
		if err := setOnAll(ctx, r.mounters(), cache, fmt.Sprint(both)); err != nil {
			return err
		}
		return use(m)
	})
}

// mdRounds runs mdtest's phases for folders and files, all of them in each slice.
func (r *seedRun) mdRounds(ctx context.Context, m tablePair, found *comparison) error {
	var work [2]load.MD
	for arm, mount := range m.dirs {
		dir, err := os.MkdirTemp(mount, "md-")
		if work[arm] = (load.MD{Dirs: []string{dir}, Tasks: mdTasks, Items: mdItems, Unique: true}); err == nil {
			_, err = work[arm].Run(ctx, load.TreeCreation)
		}
		if err != nil {
			return err
		}
	}
	slice, err := r.withCommit(ctx, found, func(arm int) (sum Rate, err error) {
		for _, phase := range [...]load.Phase{load.DirCreation, load.DirStat, load.DirRemoval, load.FileCreation, load.FileStat, load.FileRead, load.FileRemoval} {
			rate, err := work[arm].Run(ctx, phase)
			if err != nil {
				return sum, err
			}
			sum.Count, sum.Elapsed = sum.Count+rate.Count, sum.Elapsed+rate.Elapsed
		}
		return sum, nil
	})
	if err != nil {
		return err
	}
	return r.longer(func() error { return r.rounds(found, slice) })
}

// listRounds lists a folder through both mounts in turn, listSlice entries at a time: names as they are needed, and an lstat of each, as `ls -l` does.
func (r *seedRun) listRounds(ctx context.Context, m tablePair, folder string, found *comparison) (err error) {
	var dirs [2]*os.File
	for arm, mount := range m.dirs {
		if dirs[arm], err = os.Open(filepath.Join(mount, folder)); err != nil {
			return fmt.Errorf("bench: %w", err)
		}
		defer dirs[arm].Close()
	}
	entries := min(listSlice, r.files/2)
	slice := r.costed(func(arm int) (Rate, error) {
		var st unix.Stat_t
		began, fd := time.Now(), int(dirs[arm].Fd())
		for range entries {
			names, err := dirs[arm].Readdirnames(1)
			if err == nil {
				err = unix.Fstatat(fd, names[0], &st, unix.AT_SYMLINK_NOFOLLOW)
			}
			if err != nil {
				return Rate{}, fmt.Errorf("bench: list %s: %w", dirs[arm].Name(), err)
			}
		}
		return Rate{Count: int64(entries), Elapsed: time.Since(began)}, ctx.Err()
	})
	for left := r.files; left >= 2*entries && err == nil; left -= 2 * entries {
		err = r.round(found, slice)
	}
	return err
}

// wholeListing times the program ls on a new mount: of the folder that the rounds have listed, or with --full of a larger one.
func (r *seedRun) wholeListing(ctx context.Context, stripes uint32, ticket, folder string) (err error) {
	count := r.files
	if r.full {
		count *= fullListing
		if folder, err = r.striped(ctx, stripes, count); err != nil {
			return err
		}
	}
	return r.withClient(ctx, 1, nil, func() error {
		rate, err := load.ListLong(ctx, filepath.Join(r.mountPoint(0), folder), count, 0)
		r.found.beside(fmt.Sprint("ls -l cold, stripes ", stripes), ticket, "%d in %.1f s", count, rate.Elapsed.Seconds())
		return err
	})
}
