package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
)

const (
	// resourceLookup is the function that finds a lock resource.
	resourceLookup = "ldlm.(*table).find"
	// resourceLoadMax is how many resources a chain may have on average, and resourceChainMax how many the longest may. At that load a sound hash
	// gives one chain in 10^15 more.
	resourceLoadMax  = 1
	resourceChainMax = 16
)

// sharing is COS: creates on two mounts against an MDT that tracks no dependencies, and the size of the resource table.
func (r *seedRun) sharing(ctx context.Context) error {
	f, base := r.found, controlOf(r.mds(), "mdt.*.control_no_dependencies")
	level := lever{r.mds(), "mdt.*.commit_on_sharing", [2]string{"1", "0"}}
	at := func(c *comparison, arm int, shared bool) spell {
		// The slices end without a commit. Commit on share costs the commits that operations wait for, which fall into their own slice,
		// and slices with a commit give too few rounds to resolve its target of 1 %.
		return spellOf(func() error {
			return errors.Join(level.set(ctx, arm), r.twoCreate(ctx, shared, func(g gang) error { return r.switched(ctx, c, base, g) }))
		}, c)
	}
	on := f.about(cosEstimate, "creates, COS=1/base")
	spells := []spell{at(on, armOurs, false), at(f.compare(0, "creates, COS=0/base"), armControl, false),
		at(f.compare(0, "sharing, COS=1/base"), armOurs, true), at(f.compare(0, "sharing, COS=0/base"), armControl, true)}
	if err := r.forcedCommits(ctx); err != nil {
		return err
	}
	if err := r.resourceTable(ctx); err != nil {
		return err
	}
	err := r.decide(ctx, spells...)
	f.beside("COS=1 costs creates that share nothing", "6 %, after its fixes 2 %", "%.1f %%", 100*(1-on.Ratio))
	return err
}

// sharingCreates bounds the creates with sharing that are counted: each may wait for a commit.
const sharingCreates = 128

// forcedCommits requires that commit on share starts no commit for creates that share nothing. Creates that share have to show some, or commit on
// share is not at work.
func (r *seedRun) forcedCommits(ctx context.Context) error {
	apart, err := r.commitsPerCreate(ctx, false, r.counted())
	if err != nil {
		return err
	}
	shared, err := r.commitsPerCreate(ctx, true, sharingCreates)
	r.found.require("commits forced per create without sharing", apart, "exactly 0", apart == 0)
	r.found.require("commits forced per create with sharing", shared, "above 0", shared > 0)
	return err
}

// commitsPerCreate counts the commits that commit on share starts during some steps of twoCreate.
func (r *seedRun) commitsPerCreate(ctx context.Context, shared bool, creates int) (each float64, err error) {
	c, err := r.simulated(ctx)
	if err != nil {
		return 0, err
	}
	read := func(sum *int64) error {
		return figuresOf(ctx, r.servers[:1], map[string]*int64{"mdt.*.async_commit_count": sum, "mdt.*.foreseen_commit_count": sum})
	}
	err = r.twoCreate(ctx, shared, func(g gang) error {
		if err := c.commit(ctx); err != nil { // Both mounts have just changed the root, which is sharing.
			return err
		}
		var before, after int64
		if err := read(&before); err != nil {
			return err
		}
		count, err := g.times(ctx, creates)
		if err != nil {
			return err
		}
		err = read(&after)
		each = float64(after-before) / count
		return err
	})
	return each, err
}

// twoCreate lets use run a thread on each of two mounts that creates files in a new folder of its own. If they share, each also changes the mode of the
// newest file of the other.
func (r *seedRun) twoCreate(ctx context.Context, shared bool, use func(gang) error) error {
	// By descriptors: the root, which both change, would be asked for with every path.
	var own [2]member
	var others [2]int
	for i := range own {
		name := rand.Text()
		if err := os.Mkdir(filepath.Join(r.s.mnts[i], name), 0o755); err != nil {
			return fmt.Errorf("bench: %w", err)
		}
		seen := map[int]*int{i: &own[i].folder}
		if shared {
			seen[1-i] = &others[1-i]
		}
		for mount, fd := range seen {
			dir, err := os.Open(filepath.Join(r.s.mnts[mount], name))
			if err != nil {
				return fmt.Errorf("bench: %w", err)
			}
			defer dir.Close()
			*fd = int(dir.Fd())
		}
	}
	g := gang{workers: 2, threads: true, step: func(i, _ int) error {
		err := own[i].create()
		if made := own[1-i].made.Load(); err == nil && shared && made > 0 {
			err = os.NewSyscallError("chmod", unix.Fchmodat(others[i], fileName(made-1), 0o600, 0))
		}
		return err
	}}
	if shared {
		g.stretch = 20
	}
	return errors.Join(use(g), dropLocks(ctx, r.mounters()))
}

// resourceTable lets the mounts create files while a third client holds a lock on each of its own, with the table growing and fixed.
func (r *seedRun) resourceTable(ctx context.Context) error {
	c, err := r.simulated(ctx)
	if err != nil {
		return err
	}
	defer r.crowd.close()
	c.locks.SetCeiling(r.files)
	folder, err := c.mkdir(ctx, fid.Root, "held")
	if err == nil {
		err = fanOut(ctx, r.files, simInFlight, func(ctx context.Context, i int) error { return c.mknod(ctx, folder, i, simBits) })
	}
	if err != nil {
		return err
	}
	const namespace = "ldlm.namespaces.mdt-*"
	f, fixed := r.found, controlOf(r.mds(), namespace+".control_fixed_table")
	// Before the first switch, which resizes the table: what counts is the size that it has grown to by itself.
	grown, err := tableWith(ctx, r.mds(), namespace, r.files/2)
	if err != nil {
		return err
	}
	f.atMost("resources per chain of the MDS's table", grown.load(), resourceLoadMax)
	f.atMost("resources in its longest chain", float64(grown.longest), resourceChainMax)
	growing := f.compare(0, "creates, table growing/fixed")
	err = r.twoCreate(ctx, false, func(g gang) error {
		g.stretch = 10
		return r.longer(func() error { return r.switchedWrites(ctx, growing, fixed, g) })
	})
	if err != nil {
		return err
	}
	growing.judge()
	var place, percent [2]float64
	var control tableSize
	err = fixed.each(ctx, func(arm int) error {
		return r.twoCreate(ctx, false, func(g gang) error {
			stacks, err := profiled(ctx, r.mds(), "cpu", func() error { _, err := g.repeat(ctx, r.probe); return err })
			place[arm], percent[arm] = placeOf(stacks, resourceLookup)
			if err == nil && arm == armControl {
				control, err = tableWith(ctx, r.mds(), namespace, 0)
			}
			return err
		})
	})
	f.beside("resource lookup in the profile, table fixed -> growing", "on top", "place %.0f (%.1f %%) -> %.0f (%.1f %%)",
		place[armControl], percent[armControl], place[armOurs], percent[armOurs])
	f.beside("longest chain", "-", "%d of %d resources -> %d of %d", control.longest, control.entries, grown.longest, grown.entries)
	return err
}
