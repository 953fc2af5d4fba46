package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/ui/bench/load"
)

const (
	envClients = 32
	envBlocks  = 1 << 18 // of each client's object, a hole but for the last one
	// strayAllocations for an operation count as none: pings go on beside it, and pools are filled again after a garbage collection.
	strayAllocations = 0.01
	// controlSteps are enough to show that the control allocates. Profiling each of its allocations is slow.
	controlSteps = 256
	// allocationCounts bounds how often allocations are counted, each time over four times the steps.
	allocationCounts = 4
	// tlsRead allocates once for each read from a socket in Go 1.26, whatever its caller does. It is counted apart.
	tlsRead = "crypto/tls.(*Conn).readFromUntil"
)

// envs is LU-11164 at an OSS, and LU-12034 in a client.
func (r *seedRun) envs(ctx context.Context) error {
	reads, err := r.fakeReads(ctx)
	if err != nil {
		return err
	}
	files := load.Files{Dir: r.s.mnts[0], Count: 64, Size: RandomBlock} // In the default layout they are on the MDT.
	if _, err := files.Run(ctx, load.Create); err != nil {
		return err
	}
	opens := gang{workers: 1, threads: true, step: func(_, n int) error { return openAndClose(files.Path(n % files.Count)) }}
	env, wait := controlOf(r.servers[1], "rpc.server.control_fresh_env"), controlOf(r.mounters()[0], "llite.*.control_fresh_context")
	f := r.found
	read, open := f.about(1, "4 KiB reads, env reused/made"), f.compare(0.98, "open and close, context reused/made")
	err = r.decide(ctx, spellOf(func() error { return r.switched(ctx, read, env, reads) }, read),
		spellOf(func() error { return r.switched(ctx, open, wait, opens) }, open))
	if err != nil {
		return err
	}
	var percent [2]float64
	err = env.each(ctx, func(arm int) error {
		stacks, err := profiled(ctx, env.of, "cpu", func() error { _, err := reads.repeat(ctx, r.probe); return err })
		percent[arm] = 100 * countBelow(stacks, "fs/env.", "runtime.malloc", "runtime.gc", "runtime.bgsweep") / max(countBelow(stacks, ""), 1)
		return err
	})
	f.beside("reads a second, env made -> reused", "564k -> 639k, +13 %", "%.0f -> %.0f, %+.1f %%", read.Rates[armControl], read.Rates[armOurs], 100*(read.Ratio-1))
	f.beside("environments' part of the CPU", "10 % -> 1.5 %", "%.1f %% -> %.1f %% (with all allocating and collecting)", percent[armControl], percent[armOurs])
	f.beside("open and close lose by an env per wait", "4 to 5 % (LU-12034)", "%.1f %%", lossOf(open.Ratio))
	return errors.Join(err, r.allocatesNothing(ctx, "allocations per request at the OSS", env, reads, "fs/rpc.", "server/ost."),
		r.allocatesNothing(ctx, "allocations for waiting per open and close", wait, opens, "fusefs.(*watcher)", "fusefs.(*requestContext)", "rpc.(*Import).Do", "rpc.(*Import).read"))
}

// lossOf is by how many percent a control is slower, where ours is ratio times as fast.
func lossOf(ratio float64) float64 { return 100 * (1 - 1/ratio) }

// fakeReads is simulated clients that read blocks at random from the first OSS, which leaves its disk alone.
func (r *seedRun) fakeReads(ctx context.Context) (gang, error) {
	clients, err := r.crowd.grow(ctx, envClients)
	if err != nil {
		return gang{}, err
	}
	blocks := make([][RandomBlock]byte, envClients)
	err = fanOut(ctx, envClients, envClients, func(ctx context.Context, i int) error {
		folder, err := clients[i].mkdir(ctx, fid.Root, fmt.Sprint("reader", i))
		if err == nil {
			err = clients[i].openObject(ctx, folder, 0)
		}
		if err == nil {
			_, err = clients[i].object.WriteThrough(ctx, blocks[i][:], (envBlocks-1)*RandomBlock, osc.Source{})
		}
		return err
	})
	return gang{workers: envClients, stretch: 10, step: func(i, _ int) error {
		n, err := clients[i].object.ReadThrough(ctx, blocks[i][:], rand.Uint64N(envBlocks)*RandomBlock)
		if err == nil && n != RandomBlock {
			err = io.ErrUnexpectedEOF
		}
		return err
	}}, errors.Join(err, setOnAll(ctx, r.servers[1:2], "fail_loc", "fake_io"))
}

// allocatesNothing counts every allocation of a lever's process below the functions named, while a gang works. The control has to show some, or the count
// looks at the wrong place.
func (r *seedRun) allocatesNothing(ctx context.Context, name string, l lever, g gang, functions ...string) error {
	var each, tls [2]float64
	err := l.each(ctx, func(arm int) (err error) {
		steps := r.counted()
		if arm == armControl {
			steps = min(steps, controlSteps)
		}
		// Pools and workers that are made again cost some hundred allocations however long the count is. If that may be all, a longer one tells.
		for range allocationCounts {
			each[arm], tls[arm], err = allocationsOf(ctx, l.of, g, steps, functions)
			if err != nil || each[arm] < strayAllocations || each[arm] >= 1 {
				break
			}
			steps *= 4
		}
		return err
	})
	r.found.beside(name, "-", "%.2f -> %.2f, and %.2f inside Go's crypto/tls", each[armControl], each[armOurs], tls[armOurs])
	r.found.require(name+", without crypto/tls", each[armOurs], fmt.Sprint("under ", strayAllocations), each[armOurs] < strayAllocations && each[armControl] >= 1)
	return err
}

// allocationsOf is a process's allocations below some functions per step of a gang: its own, and those of tlsRead.
func allocationsOf(ctx context.Context, of *process, g gang, steps int, functions []string) (own, tls float64, err error) {
	var count float64
	stacks, err := profiled(ctx, of, "allocs", func() (err error) { count, err = g.times(ctx, steps); return err })
	if err != nil {
		return 0, 0, err
	}
	all := countBelow(stacks, functions...)
	stacks = slices.DeleteFunc(stacks, func(s callStack) bool { return s.functions[0] == tlsRead })
	own = countBelow(stacks, functions...)
	return own / count, (all - own) / count, nil
}

func openAndClose(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("bench: open %s: %w", path, err)
	}
	return unix.Close(fd)
}
