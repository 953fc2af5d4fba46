package memlimit

import (
	"testing"
	"testing/fstest"
)

func TestCgroupsLowerTheMemory(t *testing.T) {
	host := Memory{Total: 1000, Available: 800}
	for _, c := range []struct {
		name, cgroup string
		files        map[string]string
		want         Memory
	}{
		{name: "no limit", cgroup: "0::/a", files: map[string]string{"a/memory.max": "max"}, want: host},
		{name: "above the machine", cgroup: "0::/a", files: map[string]string{"a/memory.max": "5000"}, want: host},
		{name: "a container full of page cache", cgroup: "0::/", want: Memory{Total: 400, Available: 300},
			files: map[string]string{"memory.max": "400", "memory.current": "400", "memory.stat": "anon 100\nactive_file 100\ninactive_file 200"}},
		{name: "an ancestor's", cgroup: "0::/a/b", want: Memory{Total: 300},
			files: map[string]string{"a/b/memory.max": "500", "a/memory.high": "300", "a/memory.current": "310"}},
		{name: "version 1", cgroup: "2:cpu:/x\n1:memory:/a", want: Memory{Total: 200, Available: 150},
			files: map[string]string{"memory/a/memory.limit_in_bytes": "200", "memory/a/memory.usage_in_bytes": "50"}},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.cgroup)}}
		for name, text := range c.files {
			root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := withinCgroups(root, host); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}
