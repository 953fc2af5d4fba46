package fusefs

import (
	"os"
	"os/exec"
	"strconv"
	"testing"

	"github.com/strakefs/strake/fs/internal/procfs"
	"github.com/strakefs/strake/fs/stats"
)

func TestJobsOfProcesses(t *testing.T) {
	c := exec.Command("sleep", "60")
	c.Env = append(os.Environ(), "SLURM_JOB_ID=4711", "ODD=a\nb")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Process.Kill(); _ = c.Wait() }()
	pid := uint32(c.Process.Pid)
	for shown := []byte(nil); len(shown) == 0; { // Start returns before the kernel has given the new program its environment.
		var err error
		if shown, err = os.ReadFile("/proc/" + strconv.Itoa(c.Process.Pid) + "/environ"); err != nil {
			t.Fatal(err)
		}
	}
	r, jobs := stats.NewRegistry(), &Jobs{}
	jobs.Register(r)
	proc := procfs.Mount()
	defer proc.Close()
	set := func(name, value string) error {
		nodes, err := r.List(name, false)
		if err != nil || len(nodes) != 1 {
			t.Fatal(name, err)
		}
		return nodes[0].Set(value)
	}
	if got := jobs.of(proc, pid, 1, 2); got != nil {
		t.Errorf("at first: %q", got)
	}
	if err := set("jobid_name", "%H-%e.%u.%g.%p%%"); err != nil {
		t.Fatal(err)
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ variable, want string }{
		{"SLURM_JOB_ID", "4711"}, {"procname_uid", "sleep.1000"}, {"ODD", "a\nb"}, {"NOT_SET", ""},
		{"nodelocal", host + "-sleep.1000.100." + strconv.Itoa(int(pid)) + "%"}, {"disable", ""},
	} {
		if err := set("jobid_var", c.variable); err != nil {
			t.Fatal(err)
		}
		for range 2 { // read, then remembered
			if got := jobs.of(proc, pid, 1000, 100); string(got) != c.want {
				t.Errorf("%s: %q, want %q", c.variable, got, c.want)
			}
		}
	}
	for _, bad := range []string{"", "session", "a b", "1X", "A=B"} {
		if set("jobid_var", bad) == nil {
			t.Errorf("jobid_var took %q", bad)
		}
	}
	if n := testing.AllocsPerRun(100, func() { jobs.of(proc, pid, 1000, 100) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
