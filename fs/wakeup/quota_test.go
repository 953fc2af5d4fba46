package wakeup

import (
	"testing"
	"testing/fstest"
	"testing/synctest"
)

func TestSpinnersFitTheProcessorsAndTheQuota(t *testing.T) {
	const v2, v1 = "0::/a.slice/b.service\n", "3:cpuset:/\n2:cpu,cpuacct:/docker/1\n0::/\n"
	for _, c := range []struct {
		name, cgroup     string
		files            map[string]string
		processors, want int
	}{
		{"one processor", v2, nil, 1, 0},
		{"two processors", v2, nil, 2, 1},
		{"many processors", v2, map[string]string{"a.slice/b.service/cpu.max": "max 100000\n"}, 128, 2},
		{"quota of one and a half", v2, map[string]string{"a.slice/b.service/cpu.max": "150000 100000\n"}, 128, 0},
		{"quota of an ancestor", v2, map[string]string{"a.slice/cpu.max": "200000 100000\n", "a.slice/b.service/cpu.max": "800000 100000\n"}, 128, 1},
		{"cgroup namespace", "0::/\n", map[string]string{"cpu.max": "50000 100000\n"}, 8, 0},
		{"v1 in a container", v1, map[string]string{"cpu/cpu.cfs_quota_us": "100000\n", "cpu/cpu.cfs_period_us": "100000\n"}, 8, 0},
		{"v1 without a quota", v1, map[string]string{"cpu/docker/1/cpu.cfs_quota_us": "-1\n", "cpu/docker/1/cpu.cfs_period_us": "100000\n"}, 8, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.cgroup)}}
			for name, text := range c.files {
				root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text)}
			}
			var s Spinners
			if s.fit(root, c.processors); int(s.most.Load()) != c.want {
				t.Errorf("%d threads may spin, want %d", s.most.Load(), c.want)
			}
		})
	}
}

func TestSpinOnlyHoldsNothingUntilTheParameterIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := load{spinners: NewSpinners(), spinOnly: true}
		defer l.start(true).Close()
		if held := l.pass(5, holdRate); held != 0 || !l.spinners.On() {
			t.Errorf("held %d times, spinning %v; want spinning alone", held, l.spinners.On())
		}
		if err := l.set(t, "on"); err != nil || l.pass(5, holdRate) != 1 {
			t.Errorf("not held after wakeup_latency=on (%v)", err)
		}
	})
}
