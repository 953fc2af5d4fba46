package dash

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/stats"
)

// FuzzReport: no report keeps a view from being made and encoded. That happens in the MDS, which a panic would stop.
func FuzzReport(f *testing.F) {
	for _, seed := range []string{`{"namespaces":[null]}`, `{"series":{"read":1e308}}`, `{"operations":[{"perSec":1e308,"times":[[63,1]]}]}`,
		`{"jobs":[{"opsPerSec":1e308}]}`, `{"recovery":[{"status":"RECOVERING","tone":"busy"},{"status":"WAITING_FOR_CLIENTS"},{"status":"COMPLETE","clients":{"evicted":1}}]}`,
		`{"tables":[{"tone":"warn"}],"imports":[{"tone":"bad"}],"client":{"broken":[{}]},"targets":[{}],"quota":{},"events":[{}],"findings":[{}]}`,
		`{"resources":[{"waiting":9,"waiters":[{"held_ms":9999,"waits_for":[7]}]}]}`} {
		f.Add(seed, false)
	}
	f.Fuzz(func(t *testing.T, text string, client bool) {
		s, err := New(Options{Registry: stats.NewRegistry(), Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		now, body := time.Now(), []byte("\x00"+text)
		s.feed.cluster.hear([]Word{{Node: "a", Body: body, Client: client}, {Node: "b", Body: body, Client: client}}, 1, now)
		for _, topic := range topics {
			if _, err := s.firstTick(topic, now); err != nil {
				t.Error(err)
			}
		}
	})
}

// FuzzEventsFile: whatever the file of events holds, new ones can be added and all views are made.
func FuzzEventsFile(f *testing.F) {
	for _, seed := range []string{"", "null", "[{", "[null,{}]", `[{"id":-1}]`,
		`[{"node":"a","id":1,"atMs":-9223372036854775808,"kind":"change"},{"atMs":9223372036854775807,"tone":"bad","ofClient":true}]`} {
		f.Add([]byte(seed))
	}
	path := filepath.Join(f.TempDir(), "events")
	f.Fuzz(func(t *testing.T, text []byte) {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := New(Options{Registry: stats.NewRegistry(), Log: slog.New(slog.DiscardHandler), EventsPath: path})
		if err != nil {
			t.Fatal(err)
		}
		s.loadEvents()
		n := &neighbour{node: "n"}
		n.Events = []eventView{{ID: 1, AtMs: 1}}
		if shown := s.feed.newest([]*neighbour{n}, eventsShown); len(shown) == 0 || !json.Valid(text) && len(shown) != 1 {
			t.Errorf("%d events are shown", len(shown))
		}
		for _, topic := range topics {
			if _, err := s.firstTick(topic, time.Now()); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestClientSpeaksForItselfOnly(t *testing.T) {
	var r report
	err := r.take(&Word{Client: true, Body: []byte("\x00" + `{"home":true,"targets":[{}],"resources":[{"fid":"[0x200000401:0x1:0x0]"}],"series":{"mine":1},
		"client":{"mount":"/mnt"},"events":[{"atMs":5},{"atMs":9000000000000}]}`)}, time.Now())
	if err != nil || r.Home || len(r.Targets)+len(r.Resources)+len(r.Series) > 0 || r.Client.Mount != "/mnt" || len(r.Events) != 1 || !r.Events[0].OfClient {
		t.Errorf("%v, %+v", err, r)
	}
}

func TestReportOfEmptyItemsIsRefused(t *testing.T) {
	var r report
	if err := r.take(&Word{Body: []byte("\x00" + `{"host":"\"]","tables":[` + strings.Repeat("{},", serverItems) + `{}]}`)}, time.Now()); err == nil || len(r.Tables) > 0 {
		t.Errorf("%v, %d tables were made", err, len(r.Tables))
	}
}

func TestFloodOfEventsLeavesChanges(t *testing.T) {
	change, flood := eventView{Kind: "change", AtMs: 1}, &neighbour{node: "n"}
	for i := range 4 * eventsKept {
		flood.Events = append(flood.Events, eventView{ID: uint64(i), AtMs: 2, Kind: []string{"change", "node"}[i%2], OfClient: i%2 == 0})
	}
	if kept := record([]eventView{change}, []*neighbour{flood}); len(kept) != 2*eventsKept+1 || !slices.Contains(kept, change) {
		t.Errorf("%d are kept, the change among them: %v", len(kept), slices.Contains(kept, change))
	}
}

// Changes are on disk without an orderly stop, also more of them than a report holds; a damaged file is replaced.
func TestEventsOutliveTheProcess(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events")
	if err := os.WriteFile(path, []byte("[{"), 0o600); err != nil {
		t.Fatal(err)
	}
	const changes = 2 * reportEvents
	start := func() *Server {
		r := stats.NewRegistry()
		for i := range changes {
			r.Param(fmt.Sprint("test.p", i), "A parameter.", func() string { return "" }, func(string) error { return nil })
		}
		s := new(fabric).join(t, Self{Name: "mds", Home: true}, r, func(o *Options) { o.EventsPath, o.Interval = path, time.Second })
		s.Ready()
		waitFor(t, "it has reported", func() bool { return s.feed.ownName() != "" })
		return s
	}
	ask(t, start(), "PUT", "/api/v1/params", `{"path":"test.*","value":"1"}`, nil)
	waitFor(t, "the changes are in the file", func() bool {
		var kept []eventView
		text, _ := os.ReadFile(path)
		return json.Unmarshal(text, &kept) == nil && len(kept) == changes
	})
	var v eventsView
	if ask(t, start(), "GET", "/api/v1/events?kind=change", "", &v); len(v.Events) != changes {
		t.Errorf("the next start has %d changes of %d", len(v.Events), changes)
	}
}

// health_check does not turn because the view has grown old here; it does when the MGS is lost.
func TestHealthCheck(t *testing.T) {
	var lost error
	p := newPoller(func(context.Context) (ClusterView, error) {
		return ClusterView{Targets: []Target{{Name: "a", Kind: "MDT", State: StateActive}}}, lost
	}, 0)
	for _, lost = range []error{nil, context.DeadlineExceeded} {
		p.refresh(t.Context())
		if got := p.critical(time.Now().Add(StaleAfter + time.Second)); got != (lost != nil) {
			t.Errorf("the MGS answers %v: critical is %v", lost, got)
		}
	}
}
