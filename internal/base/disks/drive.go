package disks

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Drive is a disk that somebody could pull. Model and Serial are empty where Linux does not tell them.
type Drive struct {
	Device string `json:"device"`
	Model  string `json:"model,omitempty"`
	Serial string `json:"serial,omitempty"`
}

// DrivesOf returns the drives below a directory's file system, through partitions, LVM and RAID. It waits for a disk that hangs.
func DrivesOf(dir string) []Drive {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return nil
	}
	device := st.Dev
	if unix.Major(device) == 0 { // Btrfs has numbers of its own.
		mounts, _ := mountinfo.GetMounts(mountinfo.SingleEntryFilter(Of(dir).Mount))
		if len(mounts) == 0 || !strings.HasPrefix(mounts[0].Source, "/dev/") || unix.Stat(mounts[0].Source, &st) != nil {
			return nil
		}
		device = st.Rdev
	}
	return drivesAt(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
}

// drivesAt takes the link in sysfs to a block device.
func drivesAt(link string) (drives []Drive) {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil {
		return nil
	}
	read := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(dir, name)) // Each driver has some of the files.
		return string(text)
	}
	if read("partition") != "" {
		dir = filepath.Dir(dir)
	}
	below, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	for _, part := range below {
		drives = append(drives, drivesAt(filepath.Join(dir, "slaves", part.Name()))...)
	}
	if len(drives) > 0 {
		return slices.Compact(drives)
	}
	const pageHeader = 4 // of SCSI's page with the serial number
	page := read("device/vpd_pg80")
	serial := cmp.Or(read("device/serial"), read("serial"), page[min(pageHeader, len(page)):])
	const padding = " \n\x00"
	return []Drive{{Device: "/dev/" + filepath.Base(dir), Model: strings.Trim(read("device/model"), padding), Serial: strings.Trim(serial, padding)}}
}

// Inventory remembers the drives of targets, since those of a dead one cannot be found any more. The zero value is ready.
type Inventory struct {
	mu     sync.Mutex
	drives map[string][]Drive // by target; guarded by mu
	asked  map[string]string  // the last argument of Of; guarded by mu
}

// Of takes the directories of the targets that are in use, and returns the drives of all targets that ever were. It does not block:
// a target that is new or back is looked up in the background.
func (v *Inventory) Of(dirs map[string]string) map[string][]Drive {
	v.mu.Lock()
	defer v.mu.Unlock()
	for target, dir := range dirs {
		if v.asked[target] != dir {
			go v.lookUp(target, dir)
		}
	}
	v.asked = dirs
	return v.drives
}

func (v *Inventory) lookUp(target, dir string) {
	found := DrivesOf(dir)
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(found) > 0 {
		drives := map[string][]Drive{} // Callers still read the old map.
		maps.Copy(drives, v.drives)
		drives[target] = found
		v.drives = drives
	}
}
