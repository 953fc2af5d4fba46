package suite

import (
	"strings"
	"testing"
)

// TestSnapshotsAreAdministeredOnAnyReplica uses a follower's lctl, before and after the loss of the leader.
func TestSnapshotsAreAdministeredOnAnyReplica(t *testing.T) {
	g := newThreeHosts(t, clusterOptions{}, "")
	g.lead(g.hosts[0])
	lctl := func(args ...string) (string, error) { return g.lctlOf(t, []string{g.hosts[1].name}, args...) }
	await := func(want string, args ...string) {
		t.Helper()
		must(t, poll(g.limit, func() error {
			if out, err := lctl(args...); !strings.Contains(out, want) {
				return retry("lctl %q, want %q: %v: %s", args, want, err, out)
			}
			return nil
		}))
	}
	await("Snapshot one created", "snapshot_create", "-n", "one")
	await("with -P to keep it", "set_param", "mgs.snapshot_schedule=off")
	await("schedule: off", "snapshot_list")
	_, err := lctl("set_param", "-P", "mgs.snapshot_schedule=monthly:2,weekly:4")
	must(t, err)
	for _, command := range []string{"set_param -P mgs.snapshot_schedule=yearly:1", "set_param mgs.snapshot_schedule=daily:0"} {
		if out, err := lctl(strings.Fields(command)...); err == nil || strings.Count(out, "\n") != 1 || !strings.Contains(out, "CLASS:COUNT") {
			t.Errorf("lctl %s: %v: %s", command, err, out)
		}
	}
	await("monthly-", "snapshot_list")

	g.hosts[0].kill(t)
	await("schedule: weekly:4,monthly:2", "snapshot_list")
	await("Snapshot one destroyed", "snapshot_destroy", "-n", "one")
}
