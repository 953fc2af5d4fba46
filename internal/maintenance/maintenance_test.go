package maintenance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/internal/redundancy"
)

// threeHosts has a replica and an OST in one process on each host, and a second OSS on the first.
func threeHosts() *Cluster {
	c := new(Cluster)
	for i := 1; i <= 3; i++ {
		host, address := fmt.Sprintf("h%d.example.org", i), fmt.Sprintf("10.0.0.%d:9880", i)
		c.Group.Replicas = append(c.Group.Replicas,
			membership.Replica{Node: fmt.Sprint("mds", i), Hostname: host, Address: address, Role: membership.Follower, Voter: true})
		c.OSTs = append(c.OSTs, OST{Name: fmt.Sprint("OST", i), Hostname: host, Address: address, Up: true, Open: true})
	}
	c.Group.Replicas[0].Role = membership.Leader
	c.OSTs = append(c.OSTs, OST{Name: "OST4", Hostname: "h1.example.org", Address: "10.0.0.1:9882", Node: "extra", Up: true, Open: true})
	return c
}

func TestResolve(t *testing.T) {
	c := threeHosts()
	c.Group.Replicas[1].Hostname = ""
	for name, want := range map[string]string{
		"h1":             "h1 (the MDT on mds1, OST1, OST4)",
		"H1.example.org": "H1.example.org (the MDT on mds1, OST1, OST4)",
		"h2":             "h2 (the MDT on mds2, OST2)",
		"mds1":           "mds1 (the MDT on mds1, OST1)",
		"extra":          "extra (OST4)",
	} {
		if h, err := c.Resolve(name); err != nil || h.String() != want {
			t.Errorf("%s: %v: %v", name, h, err)
		}
	}
	for _, name := range []string{"", "h4", "h1.example.com"} {
		if _, err := c.Resolve(name); status.Of(err) != status.NotExist || !strings.Contains(err.Error(), "h3.example.org") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestObstaclesToStop(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Cluster, *Files)
		want   string
	}{
		"all is well":     {func(*Cluster, *Files) {}, ""},
		"it is down":      {func(c *Cluster, _ *Files) { c.Group.Replicas[0].Role = membership.Down }, ""},
		"another is down": {func(c *Cluster, _ *Files) { c.Group.Replicas[1].Role = membership.Down }, "no majority"},
		"another lags":    {func(c *Cluster, _ *Files) { c.Group.Replicas[1].Lag = 9999 }, "not caught up: mds2"},
		"another is full": {func(c *Cluster, _ *Files) { c.Group.Replicas[2].Full = true }, "no majority"},
		"a learner":       {func(c *Cluster, _ *Files) { c.Group.Replicas[2].Voter = false }, "1 of 2 voters"},
		"alone":           {func(c *Cluster, _ *Files) { c.Group.Replicas = c.Group.Replicas[:1] }, "only copy of the MDT"},
		"last copies":     {func(_ *Cluster, f *Files) { f.Unusable = 40 }, "40 files would have no usable copy"},
		"doubts":          {func(_ *Cluster, f *Files) { f.Unverified = 1 }, "being compared"},
		"the last OSTs":   {func(c *Cluster, _ *Files) { c.OSTs[1].Up, c.OSTs[2].Open = false, false }, "no other OST"},
		"another window":  {func(c *Cluster, _ *Files) { c.Window = &Window{Host: Host{Name: "h2"}} }, "h2 is in maintenance"},
		"another stops":   {func(c *Cluster, _ *Files) { c.Group.Replicas[1].Stopping = true }, "no majority"},
		"one successor":   {func(c *Cluster, _ *Files) { c.Group.Replicas[1].Opening = true }, ""},
		"no successor": {func(c *Cluster, _ *Files) {
			c.Group.Replicas[1].Opening, c.Group.Replicas[2].Opening = true, true
		}, "opening their tables"},
		"its own window": {func(c *Cluster, _ *Files) {
			h, _ := c.Resolve("h1.example.org")
			c.Window = &Window{Host: h}
		}, ""},
	} {
		c, files := threeHosts(), Files{}
		tc.change(c, &files)
		h, _ := c.Resolve("h1")
		if got := strings.Join(c.ObstaclesToStop(h, files), "; "); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

func TestSuccessorHasASoundDisk(t *testing.T) {
	c := threeHosts()
	c.Group.Replicas[1].Disk = membership.DiskSlow
	for name, want := range map[string]string{"h1": "mds3", "h2": ""} {
		if h, _ := c.Resolve(name); c.Successor(h) != want {
			t.Errorf("%s: %q", name, c.Successor(h))
		}
	}
}

func TestSuccessorHasOpenTablesIfAnyHas(t *testing.T) {
	c := threeHosts()
	h, _ := c.Resolve("h1")
	c.Group.Replicas[1].Opening = true
	if got := c.Successor(h); got != "mds3" {
		t.Errorf("beside a replica with open tables: %q", got)
	}
	c.Group.Replicas[2].Opening = true
	if got := c.Successor(h); got != "mds2" {
		t.Errorf("enter --force would move the lead to %q", got)
	}
}

func TestOnlyANewStartIsARestart(t *testing.T) {
	c := threeHosts()
	c.Group.Replicas[0].Instance = 1
	h, _ := c.Resolve("h1")
	c.Window = &Window{Host: h, Instances: c.Instances(h)}
	for _, step := range []struct {
		restart func()
		want    string
	}{
		{func() {}, "not restarted yet: OST1, OST4, mds1"},
		{func() { c.OSTs[0].Instance++ }, "not restarted yet: OST4, mds1"},
		{func() { c.OSTs[3].Instance++ }, "not restarted yet: mds1"},
		{func() { c.Group.Replicas[0].Instance++ }, ""},
	} {
		step.restart()
		if got := strings.Join(c.ObstaclesToRestart(h), "; "); got != step.want {
			t.Errorf("%q, want %q", got, step.want)
		}
	}
}

func TestAnOSTThatDiesDuringTheCheckIsAnObstacle(t *testing.T) {
	before, now := threeHosts(), threeHosts()
	before.OSTs[1].Up = false
	now.OSTs[1].Up, now.OSTs[2].Up = false, false
	if got := now.ObstaclesSince(before); len(got) != 1 || !strings.HasPrefix(got[0], "OST3 went down") {
		t.Errorf("%q", got)
	}
}

func TestObstaclesToReturn(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Cluster, *redundancy.Status)
		want   string
	}{
		"back":             {func(*Cluster, *redundancy.Status) {}, ""},
		"a disk was dead":  {func(c *Cluster, _ *redundancy.Status) { c.OSTs[3].Up = false }, ""},
		"an OST is down":   {func(c *Cluster, _ *redundancy.Status) { c.OSTs[0].Up = false }, "not up yet: OST1"},
		"the replica lags": {func(c *Cluster, _ *redundancy.Status) { c.Group.Replicas[0].Lag = 9999 }, "replica mds1"},
		"closed tables":    {func(c *Cluster, _ *redundancy.Status) { c.Group.Replicas[0].Opening = true }, "mds1 is still opening"},
		"not counted":      {func(_ *Cluster, s *redundancy.Status) { s.Counted = false }, "counting"},
		"stale copies":     {func(_ *Cluster, s *redundancy.Status) { s.DegradedFiles, s.UnplacedFiles = 5, 2 }, "3 files lack"},
		"no place":         {func(_ *Cluster, s *redundancy.Status) { s.DegradedFiles, s.UnplacedFiles = 2, 2 }, ""},
	} {
		c, copies := threeHosts(), &redundancy.Status{Counted: true}
		tc.change(c, copies)
		h, _ := c.Resolve("h1")
		c.Window = &Window{Host: h, Expected: []string{"OST1"}}
		got := strings.Join(c.ObstaclesToReturn(h, copies, Files{}), "; ")
		if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

func TestAdviceForCodedFiles(t *testing.T) {
	for _, coded := range []bool{false, true} {
		got := new(Cluster).ObstaclesToStop(Host{Name: "a"}, Files{Unusable: 2, Coded: coded})
		if len(got) != 1 || strings.Contains(got[0], "parity") != coded {
			t.Errorf("with coded files %v: %q", coded, got)
		}
	}
}
