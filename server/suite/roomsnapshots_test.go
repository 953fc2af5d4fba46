package suite

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// roomSnapshots makes and destroys snapshots throughout the torture, beside two mounts that take turns in syncing numbered files.
type roomSnapshots struct {
	*machineRoom
	synced atomic.Int64 // the last numbered file

	// mu is held while the snapshots are read or destroyed.
	mu            sync.Mutex
	kept          past     // guarded by mu
	names         []string // guarded by mu
	made, refused int      // guarded by mu
}

// roomSnapshotsKept is how many snapshots stay. The first one does to the end.
const roomSnapshotsKept = 4

// start runs the numbered files and the snapshots until stop.
func (s *roomSnapshots) start() (stop func()) {
	s.kept = past{}
	files := &numberedFiles{at: s.load.at}
	must(s.t, files.step())
	var over atomic.Bool
	repeat := func(what string, pause time.Duration, step func() error) {
		s.load.wait.Go(func() {
			for !over.Load() {
				if err := step(); err != nil {
					s.load.fail(fmt.Errorf("%s: %w", what, err))
					return
				}
				time.Sleep(pause)
			}
		})
	}
	repeat("numbered files", size(500*time.Millisecond, 100*time.Millisecond), func() error {
		defer func() { s.synced.Store(int64(files.next - 1)) }()
		return files.step()
	})
	repeat("snapshots", 3*time.Second, s.step)
	return func() { over.Store(true) }
}

// lctl runs a command on the host whose turn it is. That may be down, or lose its lead meanwhile.
func (s *roomSnapshots) lctl(turn int, args ...string) (string, error) {
	pid := s.racks[turn%len(s.racks)].pid.Load()
	found, _ := filepath.Glob(fmt.Sprintf("/run/strake/*-%d.sock", pid))
	if len(found) == 0 {
		return "", fmt.Errorf("host %d is down", turn%len(s.racks))
	}
	return output("", append([]string{"timeout", "60", s.toolBinary(s.t), "lctl", "--sock", found[0]}, args...)...)
}

// step makes one snapshot, unless a fault keeps it from that, and destroys one if there are too many.
func (s *roomSnapshots) step() error {
	s.mu.Lock()
	turn := s.made + s.refused
	s.mu.Unlock()
	name, least := fmt.Sprintf("s%04d", turn), int(s.synced.Load())
	out, err := s.lctl(turn, "snapshot_create", "-n", name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.refused++
		s.t.Logf("no snapshot %s: %v: %s", name, err, strings.TrimSpace(out))
		return nil
	}
	s.made++
	mnt := s.load.at[turn%2]
	// All of it would take so long that few snapshots would meet a fault.
	for _, part := range []string{"/fsx-striped", "/fsx-default", "/numbered", "/" + codedDirectory, fmt.Sprint("/w", turn%len(s.load.workers))} {
		if s.kept[name+part], err = hashTree(inSnapshot(mnt, name+part)); err != nil {
			return err
		}
	}
	s.names = append(s.names, name)
	if len(s.names) > roomSnapshotsKept {
		i := 1 + turn%(len(s.names)-2)
		gone := s.names[i]
		s.names = slices.Delete(s.names, i, i+1)
		maps.DeleteFunc(s.kept, func(part, _ string) bool { return strings.HasPrefix(part, gone) })
		_, _ = s.lctl(turn, "snapshot_destroy", "-n", gone) // If a fault keeps it, it goes at the end.
	}
	return checkNumbered(inSnapshot(mnt, name), least)
}

// verify compares each snapshot with what it held when it was new.
func (s *roomSnapshots) verify(mnt, when string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept.verify(s.t, mnt, when)
}

// finish verifies and destroys the snapshots, and waits until all of their space is back.
func (s *roomSnapshots) finish() {
	s.verify(s.mnt, "at the end")
	s.t.Logf("%d snapshots were made, and %d refused", s.made, s.refused)
	if s.made == 0 {
		s.t.Error("no snapshot was made")
	}
	s.awaitNoHistory(s.t, s.leader().name)
	clear(s.kept)
}

// TestSnapshotsOutlastEveryOST: under the torture's load, the disk of each OST in turn fails and is replaced.
func TestSnapshotsOutlastEveryOST(t *testing.T) {
	r := newMachineRoom(t, smallRoom, seed(t))
	var disks []*roomDisk
	for _, h := range r.racks {
		disks = append(disks, h.ostDisks()...)
	}
	r.torture(len(disks), func([]roomFinding) {
		fault := r.swapDisk(disks[0])
		disks = disks[1:]
		r.load.goesOn()
		if fault.end != nil {
			fault.end()
		}
		fault.runRecovery()
	})
}
