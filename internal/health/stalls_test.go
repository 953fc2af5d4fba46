package health

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/internal/admin"
)

func TestStalledRequestsSayWhoWaitsForWhom(t *testing.T) {
	const ost = "strake-OST0000"
	lock := func(kind string, waiter Party) []Resource {
		waiter.WaitsFor = []int{1}
		holders := []Party{{Client: "bystander:/mnt (pid 1)"}, {Client: "holder:/mnt (pid 2)"}}
		return []Resource{{Namespace: "filter-" + ost, Type: kind, Paths: []string{"f"}, Holders: holders, Waiters: []Party{waiter}}}
	}
	request := func(client string, ms int64) Process {
		return Process{Origin: Origin{Node: client}, Stalled: []StalledRequest{{Target: ost, Operation: "write", WaitedMs: ms}}}
	}
	for _, c := range []struct {
		name          string
		state         string
		resources     []Resource
		requests      []Process
		want, effects []string
	}{
		{name: "a short wait for a lock", state: StateActive, resources: lock("extent", Party{Client: "a:/mnt (pid 3)", HeldMs: 29_000})},
		{name: "an application's lock", state: StateActive, resources: lock("flock", Party{Client: "a:/mnt (pid 3)", HeldMs: 90_000})},
		{
			name: "a long wait for a lock", state: StateActive, resources: lock("extent", Party{Client: "a:/mnt (pid 3)", HeldMs: 31_000}),
			want: []string{"of a:/mnt has waited 31 s for a lock on f, held by holder:/mnt"},
		},
		{
			name: "the server waits for a client's request", state: StateActive,
			resources: lock("extent", Party{Client: "server", For: "a:/mnt (pid 3)", HeldMs: 31_000}),
			requests:  []Process{request("a:/mnt", 31_000)},
			want:      []string{"of a:/mnt has waited 31 s for a lock on f, held by holder:/mnt"},
		},
		{
			name: "many clients wait for a target", state: StateActive,
			requests: []Process{request("a", 31_000), request("b", 50_000), request("c", 40_000), request("d", 30_000)},
			want:     []string{"of b, c, a and 1 more has waited 50 s for a reply from strake-OST0000 (write)"},
		},
		{
			name: "the target is a finding already", state: StateHung, requests: []Process{request("a", 31_000)},
			want: []string{"is hung"}, effects: []string{"of a has waited 31 s for a reply from strake-OST0000 (write)"},
		},
	} {
		cluster := Cluster{Targets: []Target{{Name: ost, State: c.state}}, Processes: c.requests, StalledLocks: c.resources}
		var h admin.Health
		if c.state != StateActive {
			h.Findings = []admin.Finding{admin.Critical.Finding(admin.KindTargetState, ost, "is hung", "")}
		}
		cluster.addStalls(&h)
		var got, effects []string
		for _, f := range h.Findings {
			got = append(got, f.Title)
			for _, e := range f.Effects {
				effects = append(effects, e.Title)
			}
		}
		if !slices.Equal(got, c.want) || !slices.Equal(effects, c.effects) {
			t.Errorf("%s: findings %q with the effects %q, want %q with %q", c.name, got, effects, c.want, c.effects)
		}
	}
}
