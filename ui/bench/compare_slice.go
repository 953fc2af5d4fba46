package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
)

// A cluster is idle when its processes have used less than idleCPU in idleWindow. The window is longer than a tick of the scheduler at 250 Hz,
// because the CPU clock of a thread that runs without a pause advances only then. The wait for it ends after idleLimit.
const (
	idleWindow = 5 * time.Millisecond
	idleCPU    = 250 * time.Microsecond
	idleLimit  = time.Second
)

// sliceCost is what one slice of `compare` took.
type sliceCost struct {
	Rate                               // of the system calls
	syncTime             time.Duration // of the sync after them
	clientCPU, serverCPU time.Duration // until the cluster was idle again
	otherCPU             time.Duration // of the other cluster, during the system calls
}

// clusterPair is the running clusters of both builds, by arm.
type clusterPair [2]*system

// slice runs work on one cluster, has that finish what it has deferred, and returns when it is idle. So neither its commits nor its
// busy-waiting fall into the next slice.
func (p clusterPair) slice(ctx context.Context, arm int, work func() (Rate, error)) (cost sliceCost, err error) {
	own, other := p[arm], p[1-arm]
	servers, clients := own.serversAndClients()
	serversUsed := meterCPU(servers)
	clientsUsed := meterCPU(clients)
	otherUsed := meterCPU(other.list)
	if cost.Rate, err = work(); err != nil {
		return cost, err
	}
	if cost.otherCPU, err = otherUsed(); err != nil {
		return cost, err
	}
	began := time.Now()
	if err := own.syncMounts(); err != nil {
		return cost, err
	}
	cost.syncTime = time.Since(began)
	if err := own.awaitIdle(ctx); err != nil {
		return cost, err
	}
	if cost.serverCPU, err = serversUsed(); err != nil {
		return cost, err
	}
	cost.clientCPU, err = clientsUsed()
	return cost, err
}

// untimed runs work in all directories of a round, and returns when both clusters are idle.
func (p clusterPair) untimed(ctx context.Context, dirs [2][2]sliceDirs, work func(context.Context, sliceDirs) (Rate, error)) error {
	for _, arm := range rand.Perm(len(p)) { // The cluster that has worked last is warmer in the next slice.
		for _, d := range dirs[arm] {
			if _, err := work(ctx, d); err != nil {
				return err
			}
		}
		if err := p[arm].syncMounts(); err != nil {
			return err
		}
	}
	runtime.GC() // Now, and not within a slice.
	return errors.Join(p[armOurs].awaitIdle(ctx), p[armControl].awaitIdle(ctx))
}

// meterCPU returns a function that tells the CPU time of the processes from now on.
func meterCPU(list []*process) func() (time.Duration, error) {
	before, early := cpuOf(list)
	return func() (time.Duration, error) {
		after, late := cpuOf(list)
		return after - before, errors.Join(early, late)
	}
}

// syncMounts is `lfs sync` on every mount of a strake.
func (s *system) syncMounts() error {
	for _, mnt := range s.mnts {
		_, err := unix.Getxattr(mnt, virtual.Sync, make([]byte, 64))
		for errors.Is(err, unix.EINTR) { // The runtime's own signals interrupt it.
			_, err = unix.Getxattr(mnt, virtual.Sync, make([]byte, 64))
		}
		if err != nil {
			return fmt.Errorf("bench: sync %s: %w", mnt, err)
		}
	}
	return nil
}

// awaitIdle gives up without an error after idleLimit: what the system does then shows as the other cluster's CPU time in the report.
func (s *system) awaitIdle(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < idleLimit && ctx.Err() == nil; {
		meter := meterCPU(s.list)
		time.Sleep(idleWindow)
		if used, err := meter(); err != nil || used < idleCPU {
			return err
		}
	}
	return ctx.Err()
}
