package dash

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/snapshots"
)

// snapshotsMDS is the dashboard of an MDS with three hourly snapshots. done gets each change.
func snapshotsMDS(t *testing.T, done *[]string) *Server {
	st := snapshots.Status{Schedule: "hourly:3", Bytes: 3072, Snapshots: []snapshots.Info{
		{Name: "a", Class: "hourly", Bytes: 1024}, {Name: "b", Class: "hourly", Bytes: 2048, Missed: []string{"OST1"}}, {Name: "c", Class: "hourly"},
	}}
	return (&fabric{}).join(t, Self{Name: "mds", Home: true}, stats.NewRegistry(), func(o *Options) {
		o.Admin = struct{ Admin }{}
		o.Permanent = func(_ context.Context, name, value string) error {
			*done = append(*done, name+"="+value)
			return nil
		}
		o.Snapshots = func(ctx context.Context, o snapshots.Order, _ string) (snapshots.Status, error) {
			switch {
			case o.Name == "":
			case o.Preview:
				return st, snapshots.CheckName(o.Name)
			default:
				*done = append(*done, string(o.Verb)+" "+o.Name)
				if o.Name == "slow" {
					<-ctx.Done()
					return st, ctx.Err()
				}
			}
			return st, nil
		}
	})
}

func TestSnapshotsAreListed(t *testing.T) {
	var v snapshotsView
	code := ask(t, snapshotsMDS(t, new([]string)), "GET", "/api/v1/snapshots", "", &v)
	if code != 200 || len(v.Snapshots) != 3 || v.Snapshots[1].Bytes != 2048 || len(v.Snapshots[1].AbsentOSTs) != 1 || v.Schedule != "hourly:3" {
		t.Errorf("%d %+v", code, v)
	}
}

func TestSnapshotChanges(t *testing.T) {
	for _, c := range []struct {
		name, request, body string
		code                int
		says, does          string
	}{
		{name: "create", request: "POST create", body: `{"name":"d"}`, code: 200, says: "lctl snapshot_create -n d", does: "create d"},
		{name: "slow create", request: "POST create", body: `{"name":"slow"}`, code: 200, says: "in the background", does: "create slow"},
		{name: "bad name", request: "POST create", body: `{"name":"a/b"}`, code: 400, says: "cannot name a snapshot"},
		{name: "destroy the oldest", request: "POST destroy", body: `{"name":"a"}`, code: 200, says: "about 1.0 KiB", does: "destroy a"},
		{name: "destroy a later one", request: "POST destroy", body: `{"name":"b"}`, code: 200, says: "at most 2.0 KiB", does: "destroy b"},
		{name: "destroy a missing one", request: "POST destroy", body: `{"name":"d"}`, code: 404, says: "there is no snapshot"},
		{
			name: "keep fewer", request: "PUT schedule", body: `{"schedule":"daily:7, hourly:1"}`,
			code: 200, says: "2 snapshots, a to b", does: "mgs.snapshot_schedule=hourly:1,daily:7",
		},
		{name: "off", request: "PUT schedule", body: `{"schedule":"off"}`, code: 200, does: "mgs.snapshot_schedule=off"},
		{name: "no schedule", request: "PUT schedule", body: `{}`, code: 400, says: "or off"},
		{name: "bad schedule", request: "PUT schedule", body: `{"schedule":"yearly:1"}`, code: 400, says: "CLASS:COUNT"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var done []string
			s := snapshotsMDS(t, &done)
			method, path, _ := strings.Cut(c.request, " ")
			path = "/api/v1/snapshots/" + path
			if code := ask(t, s, method, path+"?preview", c.body, nil); code != c.code || len(done) > 0 {
				t.Errorf("the preview gives %d, and does %q", code, done)
			}
			var reply json.RawMessage
			code := ask(t, s, method, path, c.body, &reply)
			if code != c.code || !strings.Contains(string(reply), c.says) || strings.Join(done, "; ") != c.does {
				t.Errorf("%d %s, and does %q", code, reply, done)
			}
		})
	}
}
