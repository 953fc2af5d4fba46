package dash_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/ui/dash"
)

// quotaAnswer is what a reader of /api/v1/quota relies on.
type quotaAnswer struct {
	Health struct {
		Tone, Title string
		Findings    []struct{ Tone, Subject, Title, Remedy string }
	}
	TakenMs int64 `json:"taken_ms"`
	IDs     []struct {
		Kind, Tone    string
		ID            uint32
		Near          bool
		Qunit         uint64
		Granted       uint64
		Space, Inodes struct {
			Used, Soft, Hard uint64
			Share            float64
			GraceEndsMs      *int64 `json:"grace_ends_ms"`
		}
		Targets []struct {
			Name           string
			Bytes, Granted uint64
			Missing        bool
		}
	}
	Problem        string
	RefusedWrites  *int64 `json:"refused_writes"`
	RefusedCreates *int64 `json:"refused_creates"`
	Acquiring      *int64
}

func readQuota(t *testing.T, base string) quotaAnswer {
	t.Helper()
	var a quotaAnswer
	resp, body := get(t, request(t, "GET", base+"/api/v1/quota"))
	if err := json.Unmarshal([]byte(body), &a); err != nil || resp.StatusCode != 200 {
		t.Fatalf("%d %v: %s", resp.StatusCode, err, body)
	}
	return a
}

func TestNoQuota(t *testing.T) {
	_, base := startServer(t, dash.Options{})
	if a := readQuota(t, base); a.Health.Tone != "idle" || a.IDs == nil || len(a.IDs) != 0 || a.RefusedWrites != nil || a.TakenMs != 0 {
		t.Errorf("%+v", a)
	}
}

// Who is above a limit comes first, split by target; who is at one is a finding with its remedy.
func TestQuota(t *testing.T) {
	r := stats.NewRegistry()
	r.Counter("osd-strake.strake-OST0000.quota_slave.edquot", "").Add(3)
	r.Counter("osd-strake.strake-OST0001.quota_slave.edquot", "").Add(4)
	r.Gauge("osd-strake.strake-OST0001.quota_slave.acquiring", "").Set(2)
	r.Counter("qmt.strake-QMT0000.md-0x0.edquot", "").Add(1)
	soon, past := time.Now().Add(3*time.Hour+time.Minute), time.Now().Add(-time.Hour)
	var asked atomic.Int64
	_, base := startServer(t, dash.Options{Registry: r, Quota: func(_ context.Context, limit int) ([]dash.QuotaID, error) {
		asked.Add(1)
		if limit < 100 {
			t.Error(limit)
		}
		return []dash.QuotaID{
			{Kind: "usr", ID: 1, Space: dash.QuotaUse{Used: 10, Hard: 100}},
			{Kind: "usr", ID: 2, Space: dash.QuotaUse{Used: 85, Hard: 100}},
			{Kind: "grp", ID: 3, Space: dash.QuotaUse{Used: 60, Soft: 50, Hard: 100, GraceEnds: soon}, Inodes: dash.QuotaUse{Used: 7, Hard: 10}},
			{Kind: "prj", ID: 4, Inodes: dash.QuotaUse{Used: 60, Soft: 50, Hard: 100, GraceEnds: past}},
			{Kind: "usr", ID: 5, Space: dash.QuotaUse{Used: 200, Hard: 100}, QunitBytes: 4096, Missing: true, Targets: []dash.QuotaShare{
				{Name: "strake-OST0000", Bytes: 50, GrantedBytes: 60}, {Name: "strake-OST0001", Bytes: 150, GrantedBytes: 40, Missing: true}}},
		}, nil
	}})
	a := readQuota(t, base)
	var order []uint32
	tones := ""
	for _, q := range a.IDs {
		order = append(order, q.ID)
		tones += q.Tone + " "
	}
	if len(order) != 5 || order[0] != 5 || order[1] != 4 || order[2] != 3 || order[3] != 2 || order[4] != 1 || tones != "bad bad warn warn ok " {
		t.Fatalf("%v %s", order, tones)
	}
	if q := a.IDs[0]; q.Granted != 100 || q.Qunit != 4096 || len(q.Targets) != 2 || q.Targets[0].Name != "strake-OST0001" || !q.Targets[0].Missing || q.Space.Share != 2 || !q.Near {
		t.Errorf("%+v", q)
	}
	if q := a.IDs[2]; q.Space.GraceEndsMs == nil || *q.Space.GraceEndsMs != soon.UnixMilli() || q.Space.Share != 0.6 || q.Inodes.Share != 0.7 {
		t.Errorf("%+v", q)
	}
	if *a.RefusedWrites != 7 || *a.RefusedCreates != 1 || *a.Acquiring != 2 {
		t.Errorf("%+v", a)
	}
	if a.Health.Title != "2 ids are at a limit and cannot write more, 2 are near one." || a.Health.Tone != "warn" {
		t.Errorf("%+v", a.Health)
	}
	var said strings.Builder
	for _, f := range a.Health.Findings {
		said.WriteString(f.Tone + " " + f.Subject + " " + f.Title + " | " + f.Remedy + "\n")
	}
	for _, want := range []string{
		"bad User 5 has used up its space | A target does not answer, so its whole share counts as used. " +
			"Delete files, or raise the limit: lfs setquota -u 5 -B 1M MOUNT\n",
		"bad Project 4 has been above its soft limit of inodes for too long | Delete files, or raise the limit: lfs setquota -p 4 -i 91 MOUNT\n",
		"warn User 2 has used 85 % of its space | ", "warn Group 3 is above its soft limit of space; in 3 h it cannot write more | ",
		"warn Usage is not known on a target that did not answer | ",
	} {
		if !strings.Contains(said.String(), want) {
			t.Errorf("no %q in\n%s", want, said.String())
		}
	}
	// Targets may have to be asked: not for every reader.
	for range 20 {
		readQuota(t, base)
	}
	if n := asked.Load(); n != 1 {
		t.Errorf("asked %d times", n)
	}
}

func TestQuotaNotKnown(t *testing.T) {
	_, base := startServer(t, dash.Options{Quota: func(context.Context, int) ([]dash.QuotaID, error) { return nil, errors.New("the master\x1b stops") }})
	if a := readQuota(t, base); a.Problem != `"the master\x1b stops"` || a.Health.Tone != "warn" || a.Health.Title != "Usage and limits are not known." {
		t.Errorf("%+v", a)
	}
}
