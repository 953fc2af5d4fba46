package doctor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/base/disks"
)

const (
	// reserveBytes is what a target keeps free for deleting.
	reserveBytes = 256 << 20
	// slowFlush: a commit takes two flushes, so fsync would run fewer than ten times a second.
	slowFlush = 50 * time.Millisecond
	probeTime = 10 * time.Second
)

func unique(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

func (e *exam) checkDisks() {
	e.area = "disk"
	if len(e.data) == 0 {
		e.say(ok, "", "no data folder is known on this host; --data names one")
	}
	for _, dir := range unique(e.data) {
		// A disk that hangs is a finding, and must not be the end of the exam.
		done := make(chan []finding, 1)
		go func() {
			own := exam{area: "disk", root: e.root}
			if own.checkMounted(dir) {
				own.checkDisk(dir)
			}
			done <- own.findings
		}()
		select {
		case found := <-done:
			e.findings = append(e.findings, found...)
		case <-time.After(probeTime):
			e.say(fail, "See dmesg and iostat -x: the disk fails, or is overloaded.", "%s: no answer in %v", dir, probeTime)
		}
	}
}

// checkMounted reports whether a data directory, or the targets of a base directory, are on the disks that their server last saw.
func (e *exam) checkMounted(dir string) bool {
	below, _ := filepath.Glob(filepath.Join(dir, "ost[0-9]*"))
	for _, state := range []string{disks.StateDir(), disks.UnitStateDir} {
		for _, path := range append([]string{dir, filepath.Join(dir, "mdt0")}, below...) {
			was, known := disks.Memory{StateDir: e.root + state}.Find(path)
			_, empty := os.Stat(filepath.Join(path, "meta.db"))
			if now := disks.Of(path); known && !was.On.Same(now) && (empty != nil || was.On.Uncovered(now)) {
				e.say(fail, "Mount that disk. If you have replaced it, start the server once with --replace.",
					"%s held %s on another file system, mounted at %s", path, was.Target, was.On.Mount)
				return false
			}
		}
	}
	return true
}

func (e *exam) checkDisk(dir string) {
	var st unix.Stat_t
	var space unix.Statfs_t
	at := dir // or the folder in which it would be made
	for errors.Is(unix.Stat(at, &st), unix.ENOENT) && at != filepath.Dir(at) {
		at = filepath.Dir(at)
	}
	if err := unix.Statfs(at, &space); err != nil {
		e.say(fail, "Run doctor as root; check the path, and dmesg.", "%s: %v", dir, err)
		return
	}
	var options []string
	for _, m := range mounttab.All() {
		if m.Device == fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)) {
			options = m.Options
		}
	}
	e.judgeSpace(dir, &space, options)
	e.probe(dir, at)
	e.checkPrivate(dir, st.Uid)
}

func (e *exam) judgeSpace(dir string, s *unix.Statfs_t, options []string) {
	const local = "Put the data folder on a local disk with ext4 or XFS."
	switch uint32(s.Type) {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC:
		e.say(warn, local, "%s is in memory, and gone at the next boot", dir)
	case unix.OVERLAYFS_SUPER_MAGIC:
		e.say(warn, "Give the container a volume.", "%s is on an overlay, and goes with its container", dir)
	case unix.NFS_SUPER_MAGIC, unix.FUSE_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.V9FS_MAGIC:
		e.say(warn, local, "%s is on a network or FUSE file system, whose locks and flushes may not hold", dir)
	}
	if slices.Contains(options, "nobarrier") || slices.Contains(options, "barrier=0") {
		e.say(warn, "Mount it without nobarrier.", "%s: flushes do not reach the disk, so a power cut can damage the target", dir)
	}
	const room = "Delete files (with the trash on, also lfs trash empty MOUNT), grow the disk, or move data to other OSTs (lfs migrate)."
	switch free := s.Bavail * uint64(s.Bsize); {
	case free < reserveBytes:
		e.say(fail, room, "%s: %d MiB free, less than the reserve of 256", dir, free>>20)
	case s.Bavail < s.Blocks/20:
		e.say(warn, room, "%s: %d MiB free, less than 5 %%", dir, free>>20)
	case s.Ffree < s.Files/20:
		e.say(warn, room, "%s: %d inodes free, less than 5 %%; each object takes one", dir, s.Ffree)
	default:
		e.say(ok, "", "%s: %.1f GiB free", dir, float64(free)/(1<<30))
	}
}

// probe writes to a file without a name in the folder at, which a target that is being formatted there cannot see.
func (e *exam) probe(dir, at string) {
	fd, err := unix.Open(at, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EACCES) {
		e.say(note, "It takes root, and a file system with O_TMPFILE.", "%s: writing was not tried: %v", dir, err)
		return
	}
	if err == nil {
		defer unix.Close(fd)
	}
	var took [5]time.Duration
	for i := 0; i < len(took) && err == nil; i++ {
		begun := time.Now()
		if _, err = unix.Write(fd, make([]byte, 4096)); err == nil {
			err = unix.Fdatasync(fd)
		}
		took[i] = time.Since(begun).Round(10 * time.Microsecond)
	}
	slices.Sort(took[:])
	switch median := took[len(took)/2]; {
	case err != nil:
		e.say(fail, "It must be a folder on a disk that is mounted rw; see dmesg.", "%s cannot be written: %v", dir, err)
		return
	case median > slowFlush:
		e.say(note, "Every fsync waits for that. Keep the MDT on flash, apart from other load.", "%s: a flush takes %v", dir, median)
	default:
		e.say(ok, "", "%s: a flush takes %v", dir, median)
	}
	if err := unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 4096); err != nil {
		e.say(warn, "Put OSTs on ext4 or XFS.", "%s: holes cannot be punched: %v", dir, err)
	}
}

// secretNames are the files of a data folder that hold keys.
var secretNames = []string{"meta.db", "meta.db.damaged", "meta.copy", "config", "node.pem", "admin.token", "admin.password"}

// checkPrivate holds that they are for the folder's owner, and for nobody else.
func (e *exam) checkPrivate(dir string, owner uint32) {
	for _, name := range secretNames {
		var st unix.Stat_t
		switch path := filepath.Join(dir, name); {
		case unix.Lstat(path, &st) != nil:
		case st.Mode&0o077 != 0:
			e.say(warn, "chmod 600 "+path, "%s holds secrets and has mode %04o", path, os.FileMode(st.Mode).Perm())
		case st.Uid != owner && owner != 0:
			e.say(warn, fmt.Sprintf("If the server runs as user %d: chown -R %[1]d %s", owner, dir), "%s does not belong to its folder's owner", path)
		}
	}
}
