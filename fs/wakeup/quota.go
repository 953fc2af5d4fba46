package wakeup

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// usableProcessors lowers a count of processors to the whole ones that the CPU quotas of this process's cgroup and its ancestors allow.
// root is the host's file system. runtime.GOMAXPROCS does not serve here: it rounds a quota up, and to two at least.
func usableProcessors(root fs.FS, processors int) int {
	read := func(name ...string) string {
		text, _ := fs.ReadFile(root, path.Join(name...)) // A file that is missing sets no limit.
		return string(text)
	}
	for line := range strings.Lines(read("proc/self/cgroup")) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // hierarchy, controllers, path
		if len(fields) < 3 || (fields[1] != "" && !slices.Contains(strings.Split(fields[1], ","), "cpu")) {
			continue
		}
		for dir, above := path.Join("/", fields[2]), true; above; dir, above = path.Dir(dir), dir != "/" {
			limit := read("sys/fs/cgroup", dir, "cpu.max")
			if fields[1] != "" { // cgroup v1
				limit = read("sys/fs/cgroup/cpu", dir, "cpu.cfs_quota_us") + read("sys/fs/cgroup/cpu", dir, "cpu.cfs_period_us")
			}
			if words := strings.Fields(limit); len(words) == 2 {
				quota, _ := strconv.Atoi(words[0]) // "max" and -1 are no limit.
				if period, _ := strconv.Atoi(words[1]); quota > 0 && period > 0 {
					processors = min(processors, quota/period)
				}
			}
		}
	}
	return processors
}
