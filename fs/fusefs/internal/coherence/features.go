package coherence

import (
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/internal/procfs"
	"golang.org/x/sys/unix"
)

// feature is an index into Features.
type feature uint8

const (
	featureExpireOnly feature = iota
	featureDirectMmap
	featureIdmap
	featureWritebackWait
	featurePrune
	featureSyncfs
	featureFileHandles
	featureCallerSyscall
	featureCount
)

// Features lists all that a mount probes for. `strake doctor` and docs/install.md print this table.
func Features() []Feature {
	row := func(name, needs, without string) Feature { return Feature{Name: name, Needs: needs, Without: without} }
	return []Feature{
		featureExpireOnly: row("expire_only", "Linux 6.2", "Cached names are expired by file handle, which is slower."),
		featureDirectMmap: row("direct_mmap", "Linux 6.6", "Files that several clients write go through the page cache, which is slower. "+
			"A shared mmap of a file opened with both O_APPEND and O_DIRECT fails with ENODEV."),
		featureIdmap: row("idmap", "Linux 6.12", "An id-mapped mount is refused with EINVAL."),
		featureWritebackWait: row("writeback_wait", "Linux 6.18",
			"Before a lock on a file that is open with O_RDWR goes to another client, the mount checks for page write-back itself, which is slower."),
		featurePrune:  row("prune", "Linux 6.18", "After a listing of a large directory the kernel keeps 1 KiB for each file, until memory is short."),
		featureSyncfs: row("syncfs", "FUSE protocol 7.47", "sync(1) and syncfs(2) do not reach the servers. Use fsync(2) or `lfs sync`."),
		featureFileHandles: row("file_handles", "CAP_DAC_READ_SEARCH",
			"The kernel caches no names: each component of a path costs a FUSE request, which the client answers from its own cache."),
		featureCallerSyscall: row("caller_syscall", "CAP_SYS_PTRACE",
			"Files that are open for writing bypass the page cache, which is slower; without direct_mmap, those with O_RDWR take 20 ms to seek to a new end. "+
				"Callers outside the client's pid namespace are always served so, with direct_mmap also when they only read, and get no cached names."),
	}
}

// Flags of the kernel's INIT request (include/uapi/linux/fuse.h).
const (
	initExpireOnly = 1 << 35
	initDirectMmap = 1 << 36
	initIdmap      = 1 << 40
	initSyncfs     = 1 << 43
)

// writebackWaitMinor is the first FUSE protocol version that came after the kernel stopped writing mapped pages back through temporary copies.
// No INIT flag tells of that change.
const writebackWaitMinor = 45

// featureSet is what one mount has found. Safe for concurrent use; the zero value has nothing, which is always safe.
type featureSet struct{ bits atomic.Uint32 }

func (s *featureSet) has(f feature) bool { return s.bits.Load()>>f&1 != 0 }

func (s *featureSet) set(f feature, on bool) {
	if on {
		s.bits.Or(1 << f)
	}
}

// readInit takes the features that the kernel's INIT request announces.
func (s *featureSet) readInit(init *fuse.InitIn) {
	flags := init.Flags64()
	s.set(featureExpireOnly, flags&initExpireOnly != 0)
	s.set(featureDirectMmap, flags&initDirectMmap != 0)
	s.set(featureIdmap, flags&initIdmap != 0)
	s.set(featureSyncfs, flags&initSyncfs != 0)
	s.set(featureWritebackWait, init.Minor >= writebackWaitMinor)
	s.set(featurePrune, init.Minor >= pruneMinor)
}

// String is the text of llite.*.kernel_features: a line "name: yes" or "name: no" for each feature.
func (s *featureSet) String() string {
	lines := make([]string, featureCount)
	for i, f := range Features() {
		lines[i] = f.Name + ": " + pick(s.has(feature(i)), "yes", "no")
	}
	return strings.Join(lines, "\n")
}

// Probed tells, by the names of Features, what a mount by this process would find on a kernel with this INIT request.
func Probed(init *fuse.InitIn) map[string]bool {
	var set featureSet
	set.readInit(init)
	set.set(featureFileHandles, procfs.HasCapability(unix.CAP_DAC_READ_SEARCH))
	set.set(featureCallerSyscall, procfs.HasCapability(unix.CAP_SYS_PTRACE))
	found := map[string]bool{}
	for i, f := range Features() {
		found[f.Name] = set.has(feature(i))
	}
	return found
}

// CheckPageSize refuses a kernel whose pages are larger than the smallest stripe, since a page must lie in one object and under one lock.
func CheckPageSize() error { return checkPageSize(pageSize()) }

func checkPageSize(bytes uint64) error {
	const most = 64 << 10
	if bytes > most {
		return fmt.Errorf("this kernel has pages of %d KiB: boot one with pages of 4, 16 or 64 KiB to mount here", bytes>>10)
	}
	return nil
}
