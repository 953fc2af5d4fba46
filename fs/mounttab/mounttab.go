package mounttab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Types of file systems, as the table has them.
const (
	Strake  = "fuse.strake"
	Trigger = "autofs"
)

// Entry is one mount.
type Entry struct {
	// Device is "major:minor". No two file systems that are alive have the same.
	Device string
	// Dir is the mount point.
	Dir, Type, Source string
	// Subdir is the directory of the file system that a bind mount shows, without a leading slash; empty for the root.
	Subdir string
	// Options are those of the mount, then those of its file system.
	Options []string
}

// Parse reads the text of a table. Lines that are no entry are passed over.
func Parse(text string) []Entry {
	var all []Entry
	for line := range strings.Lines(text) { // One by one, because the library rejects a whole table for one bad line.
		parsed, err := mountinfo.GetMountsFromReader(strings.NewReader(line), nil)
		if err != nil || len(parsed) != 1 || parsed[0].Mountpoint == "" {
			continue
		}
		m := parsed[0]
		all = append(all, Entry{Device: fmt.Sprintf("%d:%d", m.Major, m.Minor), Dir: m.Mountpoint, Type: m.FSType, Source: m.Source,
			Subdir: strings.TrimPrefix(m.Root, "/"), Options: strings.Split(m.Options+","+m.VFSOptions, ",")})
	}
	return all
}

// All returns the mounts that this process sees, oldest first; none where there is no /proc.
func All() []Entry {
	text, _ := os.ReadFile("/proc/self/mountinfo")
	return Parse(string(text))
}

// At returns the topmost mount right at dir. It follows no symbolic link.
func At(dir string) (Entry, bool) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return Entry{}, false
	}
	for _, e := range slices.Backward(All()) {
		if e.Dir == abs {
			return e, true
		}
	}
	return Entry{}, false
}

// Has reports whether the file system of a Device is mounted at dir, a resolved path. It does not look dir up, which would make an
// automounter mount there again.
func Has(dir, device string) bool {
	text, _ := os.ReadFile("/proc/self/mountinfo")
	field := " " + device + " "
	for line := range strings.Lines(string(text)) {
		if !strings.Contains(line, field) { // A host may have thousands of mounts.
			continue
		}
		if parsed := Parse(line); len(parsed) == 1 && parsed[0].Device == device && parsed[0].Dir == dir {
			return true
		}
	}
	return false
}

// deadTime is how long Dead waits. The kernel itself answers for a dead mount, at once.
const deadTime = 2 * time.Second

// Dead reports whether e is a dead mount of strake. One that does not answer within two seconds has a process, and is not dead; the
// question to it stays open until that answers.
func (e Entry) Dead() bool {
	if e.Type != Strake {
		return false
	}
	answer := make(chan error, 1)
	go func() { answer <- unix.Statfs(e.Dir, new(unix.Statfs_t)) }()
	select {
	case err := <-answer:
		return errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED)
	case <-time.After(deadTime):
		return false
	}
}
