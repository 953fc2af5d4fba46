package command

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/snapshots"
)

// fakeNode ends a poll after a minute, as replicas do.
type fakeNode struct {
	takes    time.Duration
	err      error
	calls    int
	handlers map[string]func(context.Context, json.RawMessage) (any, error)
	// leader returns the node that serves a request; nil for this one.
	leader func() *fakeNode
}

func (n *fakeNode) Snapshots(ctx context.Context, o snapshots.Order) (snapshots.Status, error) {
	n.calls++
	select {
	case <-time.After(n.takes):
		return snapshots.Status{Snapshots: []snapshots.Info{{Name: o.Name}}, Damaged: true}, n.err
	case <-ctx.Done():
		return snapshots.Status{}, ctx.Err()
	}
}

func (n *fakeNode) HandleAtLeader(verb string, fn func(context.Context, json.RawMessage) (any, error)) {
	n.handlers[verb] = fn
}

func (n *fakeNode) AskLeader(ctx context.Context, verb string, in, out any) error {
	if verb == string(Snapshots.Polling.Verb) {
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		ctx = limited
	}
	if n.leader != nil {
		n = n.leader()
	}
	if n.handlers[verb] == nil {
		return status.Errorf(status.NotSystem, "the leader does not know the request")
	}
	body, _ := json.Marshal(in)
	reply, err := n.handlers[verb](ctx, body)
	if err != nil {
		return err
	}
	body, _ = json.Marshal(reply)
	return json.Unmarshal(body, out)
}

func start(t *testing.T, n *fakeNode) (*Dispatcher, *stats.Registry) {
	d := NewDispatcher(stats.NewRegistry(), admin.NewTasks())
	t.Cleanup(func() { d.tasks.Stop(time.Second) })
	n.handlers = map[string]func(context.Context, json.RawMessage) (any, error){}
	Snapshots.OfferAtLeader(d, n, n.Snapshots)
	d.SetReady()
	return d, d.registry
}

var ann = User{Name: "ann", IsAdmin: true}

func createOne() snapshots.Order { return snapshots.Order{Verb: snapshots.Create, Name: "one"} }

func TestChangeOutlastsItsRequests(t *testing.T) {
	refused := status.Errorf(status.NoSpace, "the MDT is full")
	for _, c := range []struct {
		name         string
		takes, waits time.Duration
		err, want    error
		event        string
	}{
		{name: "ten minutes", takes: 10 * time.Minute, waits: time.Hour, event: "was created"},
		{name: "the requester leaves", takes: time.Minute, waits: time.Second, want: context.DeadlineExceeded, event: "was created"},
		{name: "refused at once", waits: time.Hour, err: refused, want: refused},
		{name: "fails unseen", takes: time.Minute, waits: time.Second, err: refused, want: context.DeadlineExceeded, event: "the MDT is full"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &fakeNode{takes: c.takes, err: c.err}
				s, registry := start(t, n)
				ctx, cancel := context.WithTimeout(t.Context(), c.waits)
				defer cancel()
				st, err := Snapshots.Do(ctx, s, ann, createOne())
				if !errors.Is(err, c.want) || (err == nil && len(st.Snapshots) != 1) {
					t.Errorf("%+v, %v; want %v", st, err, c.want)
				}
				s.tasks.Wait()
				events := registry.EventsText()
				if n.calls != 1 || !strings.Contains(events, c.event) || strings.Contains(events, "ann") != (c.event != "") {
					t.Errorf("%d calls, and the events %q; want one, and %q", n.calls, events, c.event)
				}
			})
		})
	}
}

func TestNewLeaderDoesNotRepeatAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := &fakeNode{takes: time.Hour}, &fakeNode{}
		start(t, first)
		s, _ := start(t, second)
		began := time.Now()
		second.leader = func() *fakeNode {
			if time.Since(began) < time.Minute {
				return first
			}
			return second
		}
		if _, err := Snapshots.Do(t.Context(), s, ann, createOne()); status.Of(err) != status.Again || second.calls != 0 {
			t.Errorf("%v, after %d calls", err, second.calls)
		}
	})
}

func TestOldLeader(t *testing.T) {
	s, _ := start(t, &fakeNode{leader: func() *fakeNode { return &fakeNode{} }})
	if _, err := Snapshots.Do(t.Context(), s, ann, createOne()); status.Of(err) != status.NotSupport {
		t.Error(err)
	}
}

func TestJobsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{}
		s, _ := start(t, n)
		Snapshots.Verb.Handle(n, func(ctx context.Context, _ snapshots.Order) (snapshots.Status, error) {
			<-ctx.Done()
			return snapshots.Status{}, ctx.Err()
		})
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		for i := range jobsMax + 1 {
			if _, err := Snapshots.Do(gone, s, ann, createOne()); errors.Is(err, context.Canceled) != (i < jobsMax) {
				t.Fatalf("job %d: %v", i, err)
			}
		}
	})
}
