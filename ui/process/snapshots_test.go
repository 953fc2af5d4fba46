package process_test

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/strakefs/strake/internal/snapshots"
)

func TestSnapshotVerbs(t *testing.T) {
	p := newPair(t)
	p.start()
	defer p.stop()
	p.must("snapshot_create", "-F", "strake", "-n", "one")
	p.must("snapshot_create", "--fsname", "strake", "--name", "two")
	p.must("snapshot_create", "-n", "three")
	p.must("snapshot_destroy", "-F", "strake", "-n", "two")

	for _, c := range []struct{ name, command, want string }{
		{name: "no name", command: "snapshot_create", want: "-n NAME"},
		{name: "name without its flag", command: "snapshot_destroy one", want: "-n NAME"},
		{name: "bad name", command: "snapshot_create -n a/b", want: "cannot name a snapshot"},
		{name: "name in use", command: "snapshot_create -n one", want: "already"},
		{name: "other file system", command: "snapshot_create -F other -n four", want: `"other"`},
		{name: "destroy twice", command: "snapshot_destroy -n two", want: "there is no snapshot"},
		{name: "list a missing one", command: "snapshot_list -n two", want: "there is no snapshot"},
	} {
		out, err := p.lctl(strings.Fields(c.command)...)
		if out != "" || err == nil || !strings.Contains(err.Error(), c.want) || strings.Count(err.Error(), "error: ") != 1 {
			t.Errorf("%s: %q, %v; want one error with %q", c.name, out, err, c.want)
		}
	}

	var st snapshots.Status
	err := json.Unmarshal([]byte(p.must("snapshot_list", "--json")), &st)
	if err != nil || len(st.Snapshots) != 2 || st.Snapshots[0].Name != "one" || st.Snapshots[1].Name != "three" {
		t.Errorf("the list is %+v, %v", st, err)
	}
	if out := p.must("snapshot_list"); !strings.Contains(out, "\none ") || !strings.Contains(out, "snapshots: 2, ") {
		t.Errorf("the list is\n%s", out)
	}
	if out := p.must("snapshot_list", "-n", "three"); strings.Contains(out, "one") || !strings.Contains(out, "\nthree ") {
		t.Errorf("the list of one snapshot is\n%s", out)
	}
	events := p.must("get_param", "-n", "events")
	if strings.Count(events, "was created") != 3 || strings.Count(events, "was destroyed") != 1 {
		t.Errorf("the events are\n%s", events)
	}
}

func TestMissedSnapshotIsAFinding(t *testing.T) {
	p := newPair(t)
	p.start()
	defer p.stop()
	for i := range snapshots.Max {
		p.must("snapshot_create", "-n", strconv.Itoa(i))
	}
	p.must("set_param", "-P", "mgs.snapshot_schedule=monthly:1")
	isMissed := func() bool {
		out, _ := p.lctl("health")
		return strings.Contains(out, "with its monthly snapshot: a file system can have")
	}
	eventually(t, "health names the missed snapshot", isMissed)
	p.must("set_param", "-P", "mgs.snapshot_schedule=off")
	eventually(t, "the finding ends with the schedule", func() bool { return !isMissed() })
}
