package memlimit

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/shirou/gopsutil/v4/mem"
)

// Memory is in bytes. Available includes the page cache.
type Memory struct{ Total, Available uint64 }

// Read measures now.
func Read() (Memory, error) {
	host, err := mem.VirtualMemory()
	if err != nil {
		return Memory{}, err
	}
	return withinCgroups(os.DirFS("/"), Memory{Total: host.Total, Available: host.Available}), nil
}

// controller names the files of one version of cgroups.
type controller struct {
	mount, usage string
	limits       []string
	cache        []string // keys of memory.stat
}

// withinCgroups lowers m to what this process's cgroup and its ancestors allow. root is the host's file system.
func withinCgroups(root fs.FS, m Memory) Memory {
	for line := range strings.Lines(read(root, "proc/self/cgroup")) {
		var c controller
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // hierarchy, controllers, path
		switch {
		case len(fields) < 3:
			continue
		case fields[1] == "":
			c = controller{mount: "sys/fs/cgroup", usage: "memory.current",
				limits: []string{"memory.max", "memory.high"}, cache: []string{"active_file", "inactive_file", "slab_reclaimable"}}
		case slices.Contains(strings.Split(fields[1], ","), "memory"):
			c = controller{mount: "sys/fs/cgroup/memory", usage: "memory.usage_in_bytes",
				limits: []string{"memory.limit_in_bytes"}, cache: []string{"total_active_file", "total_inactive_file"}}
		default:
			continue
		}
		for dir := path.Join("/", fields[2]); ; dir = path.Dir(dir) {
			m = c.lower(root, path.Join(c.mount, dir), m)
			if dir == "/" {
				break
			}
		}
	}
	return m
}

// unlimited is less than what version 1 of cgroups shows for no limit, which depends on the page size.
const unlimited = 1 << 62

func (c controller) lower(root fs.FS, dir string, m Memory) Memory {
	for _, name := range c.limits {
		if limit := number(read(root, dir, name)); limit > 0 && limit < unlimited {
			m.Total = min(m.Total, limit)
			m.Available = min(m.Available, limit-min(limit, c.used(root, dir)))
		}
	}
	return m
}

// used leaves out what the kernel can reclaim.
func (c controller) used(root fs.FS, dir string) uint64 {
	used := number(read(root, dir, c.usage))
	for line := range strings.Lines(read(root, dir, "memory.stat")) {
		if key, value, _ := strings.Cut(line, " "); slices.Contains(c.cache, key) {
			used -= min(used, number(value))
		}
	}
	return used
}

func read(root fs.FS, name ...string) string {
	text, _ := fs.ReadFile(root, path.Join(name...)) // A file that is missing sets no limit.
	return string(text)
}

// number is 0 for "max".
func number(text string) uint64 {
	n, _ := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	return n
}
