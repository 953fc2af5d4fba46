package dash

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/internal/redundancy"
)

// feedOf is a feed that has heard of some targets and processes.
func feedOf(t *testing.T, targets []Target, processes ...*neighbour) (*feed, time.Time) {
	f := &feed{cluster: newCluster(nil), reporter: &reporter{}, registry: stats.NewRegistry(), paths: newResolver(nil), wanted: &wanted{},
		recoveries: newRecoveries(nil), quotas: newQuotas(nil), forecast: func(*health.Space, time.Time) *forecastView { return nil }}
	f.poller = newPoller(func(context.Context) (ClusterView, error) { return ClusterView{Targets: targets}, nil }, time.Second)
	f.poller.refresh(t.Context())
	for _, n := range processes {
		n.said, n.AtMs, f.cluster.all[n.node] = f.poller.asked, f.poller.asked.UnixMilli(), n
	}
	return f, f.poller.asked
}

func TestOneCauseIsOneFinding(t *testing.T) {
	up := func(name string, damaged uint64) Target {
		return Target{Name: name, Kind: "OST", State: StateActive, Address: "b:1", DamagedFiles: damaged}
	}
	down := func(name string) Target {
		return Target{Name: name, Kind: "OST", State: StateUnreachable, Address: "b:1", Server: "b (pid 7)", Age: time.Minute}
	}
	mds := func(r report) []*neighbour {
		r.Home = true
		return []*neighbour{{node: "a", report: r}}
	}
	copies := func(s redundancy.Status) []*neighbour { return mds(report{Copies: health.CopiesOf(&s, nil)}) }
	replicaDownAt := func(address string) []*neighbour {
		return mds(report{Group: &membership.Status{Self: "a", Serving: true, Replicas: []membership.Replica{
			{Node: "a", Address: "a:1", Voter: true, Role: membership.Leader},
			{Node: "b", Address: address, Voter: true, Role: membership.Down},
			{Node: "c", Address: "c:1", Voter: true, Role: membership.Follower},
		}}})
	}
	if f, now := feedOf(t, []Target{down("OST0")}, replicaDownAt("d:1")...); len(f.health(now).Health.Findings) != 2 {
		t.Errorf("two dead hosts: %v", f.health(now).Health.Findings)
	}
	nowMs, both := time.Now().UnixMilli(), []Target{up("OST0", 0), up("OST1", 0)}
	var evictor report
	var broken []health.Import
	for i, name := range []string{"OST0", "OST1", "OST9"} { // The last has been removed.
		evictor.Namespaces = append(evictor.Namespaces, map[string]any{"namespace": "filter-" + name, "side": sideServer, "last_eviction_ms": nowMs})
		evictor.Events = append(evictor.Events, eventView{ID: uint64(i), AtMs: nowMs, Kind: "eviction", Subject: "c:/mnt (pid 9)", Title: "was evicted by " + name, Cause: "late"})
		broken = append(broken, health.Import{Name: "osp." + name, Target: name, Severity: admin.Warning, Active: true})
	}
	for name, c := range map[string]struct {
		targets   []Target
		processes []*neighbour
		exit      int
		says      string
	}{
		"dead OSS": {[]Target{down("OST0"), down("OST1")}, mds(report{Imports: broken[:2], Client: &clientCard{Broken: broken[:2]}}), 2,
			`OSS b .b:1. is down.*1 client waits.*OST0 is down.*OST1 is down`},
		"dead mirror": {[]Target{down("OST0")}, copies(redundancy.Status{Counted: true, DegradedFiles: 7, Away: []redundancy.AwayOST{{Target: "OST0"}}}), 1,
			`OSS b .*other copies serve.*7 degraded files`},
		"dead process with a replica": {[]Target{down("OST0")}, replicaDownAt("b:1"), 2, `OST0 is down.*Replica b is down.*replica_remove b`},
		"dead host with a replica":    {[]Target{down("OST0")}, replicaDownAt("b:2"), 2, `OST0 is down.*Replica b is down`},

		"wiped OSS": {[]Target{down("OST0"), up("OST1", 0)}, nil, 2, `runs without 1 target.*wiped.*lctl drain OST0; lctl del_ost OST0`},
		"killed client": {both, append(mds(evictor), &neighbour{node: "c:/mnt", gone: true, report: report{Client: &clientCard{}}}), 1,
			`c:/mnt is a client that has not reported.*OST0 has evicted it: late} {OST1 has evicted it: late}]`},
		"evicted client": {both, mds(evictor), 1, `c:/mnt is a client that was evicted`},
		"degraded": {both, copies(redundancy.Status{DegradedFiles: 29, UnplacedFiles: 5}), 1,
			`29 degraded files: 24 to be rebuilt, 5 with no failure domain.*lfs find MOUNT --degraded`},
		"full OST": {both, copies(redundancy.Status{DegradedFiles: 5, UnplacedFiles: 5, NoSpaceFiles: 5, FullOSTs: []string{"OST1"}}), 1,
			`5 waiting for room on a full OST They.*Make room on OST1`},
		"repaired":       {both, copies(redundancy.Status{RepairedBlocks: map[string]uint64{"OST1": 3}}), 0, `OST1 had 3 bad blocks repaired`},
		"all copies bad": {[]Target{up("OST0", 1), up("OST1", 1)}, copies(redundancy.Status{UnrepairableFiles: 1}), 2, `1 file that is damaged in every.*--damaged`},
		"new, no backup": {both, mds(report{Backups: &health.BackupReport{SinceMs: nowMs}}), 0, `no backup and no replica`},
		"old, no backup": {both, mds(report{Backups: &health.BackupReport{}}), 0, `no backup and no replica`},
		"old backup":     {both, mds(report{Backups: &health.BackupReport{Backups: health.Backups{NewestMs: 1, ElsewhereMs: 1}}}), 0, `newest backup is \d+ days old`},
		"local backup":   {both, mds(report{Backups: &health.BackupReport{Backups: health.Backups{NewestMs: nowMs}}}), 0, `on the MDT's own disk`},
		"trash on":       {[]Target{{Name: "OST0", State: StateActive, TotalBytes: 100, FreeBytes: 10, AvailBytes: 10}}, mds(report{Trash: true}), 1, `90 % full.*lfs trash empty`},
	} {
		t.Run(name, func(t *testing.T) {
			f, now := feedOf(t, c.targets, c.processes...)
			got := f.health(now)
			if all := got.Health.Findings; got.Exit != c.exit || len(all) != 1 || !regexp.MustCompile(c.says).MatchString(fmt.Sprint(all)) {
				t.Errorf("status %d, want %d and one finding with %s: %v", got.Exit, c.exit, c.says, all)
			}
		})
	}
}

func TestQuotaAdviceLiftsTheLimitThatBinds(t *testing.T) {
	const mib = 1 << 20
	for want, q := range map[string]QuotaID{
		"-b 16M":             {Space: QuotaUse{Used: 10 * mib, Soft: 8 * mib}},
		"-b 16M -B 20M":      {Space: QuotaUse{Used: 10 * mib, Soft: 8 * mib, Hard: 12 * mib}},
		"-B 16M":             {Space: QuotaUse{Used: 10 * mib, Hard: 10 * mib}},
		"-b 16M -B 18M -i 7": {Space: QuotaUse{Used: 10 * mib, Soft: 8 * mib, Hard: 10 * mib}, Inodes: QuotaUse{Used: 4, Soft: 3, Hard: 99}},
	} {
		f, now := feedOf(t, nil)
		q.Kind, q.ID = "usr", 5
		f.quotas = newQuotas(func(context.Context, int) ([]QuotaID, error) {
			return []QuotaID{q, {Kind: "usr", ID: 6, Inodes: QuotaUse{Used: 99, Hard: 100}}}, nil
		})
		f.quotas.refresh(t.Context())
		if got := f.health(now); got.Exit != 0 || len(got.Health.Findings) != 1 || !strings.HasSuffix(got.Health.Findings[0].Remedy, "-u 5 "+want+" MOUNT") {
			t.Errorf("want a hint with %s: %+v", want, got)
		}
	}
}

func TestSoftLimitBlocksOnlyAfterItsGrace(t *testing.T) {
	for left, want := range map[time.Duration]string{time.Hour: "warn quota User 5 is above its soft limit of inodes; in ", -time.Hour: "bad quota User 5 has been above"} {
		f, now := feedOf(t, nil)
		f.registry.Text("mdt.fs-MDT0000.trash_enabled", "", func() string { return "1" })
		f.quotas = newQuotas(func(context.Context, int) ([]QuotaID, error) {
			return []QuotaID{{Kind: "usr", ID: 5, Inodes: QuotaUse{Used: 8, Soft: 5, GraceEnds: now.Add(left)}}}, nil
		})
		f.quotas.refresh(t.Context())
		if got := fmt.Sprint(f.allQuota(now).Health, f.health(now).Health); !strings.Contains(got, want) || strings.Count(got, "lfs trash empty") != 2 {
			t.Errorf("want %q, and the trash in both remedies: %s", want, got)
		}
	}
}

func TestOnlyABackupElsewhereEndsTheFirstSteps(t *testing.T) {
	nowMs := time.Now().UnixMilli()
	for _, elsewhereMs := range []int64{0, nowMs} {
		r := &health.BackupReport{Backups: health.Backups{NewestMs: nowMs, ElsewhereMs: elsewhereMs}, SinceMs: nowMs}
		f, now := feedOf(t, nil, &neighbour{node: "a", report: report{Home: true, Backups: r}})
		o := overview{Traffic: &trafficView{Clients: 1}, Targets: []health.Target{{Kind: "OST"}}, cluster: new(health.Cluster)}
		found := f.health(now).Health.Findings
		if f.addFirstSteps(&o, now); (o.FirstSteps == nil) != (elsewhereMs != 0) || (len(found) == 0) != (elsewhereMs != 0) {
			t.Errorf("%+v: %v, %v", r, o.FirstSteps, found)
		}
	}
}
