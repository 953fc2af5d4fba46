package command

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"testing"

	"github.com/strakefs/strake/fs/stats"
)

// recorder is a leader that notes each request, and gives one reply to all.
type recorder struct{ sent, reply string }

func (r *recorder) HandleAtLeader(string, func(context.Context, json.RawMessage) (any, error)) {}

func (r *recorder) AskLeader(_ context.Context, verb string, in, out any) error {
	body, err := json.Marshal(in)
	r.sent += verb + " " + regexp.MustCompile(`"id":"\w+"`).ReplaceAllString(string(body), `"id":"ID"`)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(r.reply), out)
}

func offerAll(l Leader) *Dispatcher {
	d := NewDispatcher(stats.NewRegistry(), nil)
	Permanent.OfferAtLeader(d, l, nil)
	Pool.OfferAtLeader(d, l, nil)
	Authority.OfferAtLeader(d, l, nil)
	Snapshots.OfferAtLeader(d, l, nil)
	return d
}

// The texts of sent and reply are those of release 0.3.0.
func TestRightsBytesAndEvents(t *testing.T) {
	for name, c := range map[string]struct {
		verb, request, sent, reply, event string
		viewersMay                        bool
	}{
		"permanent": {
			verb: "permanent", request: `{"Pattern":"a","Value":"1"}`,
			sent: `permanent {"Pattern":"a","Value":"1"}`, reply: "null", event: `was set to "1" permanently`,
		},
		"pool": {
			verb: "pool", request: `{"Verb":"add","Name":"p","OSTs":[1,2]}`, sent: `pool {"Verb":"add","Name":"p","OSTs":[1,2]}`,
			reply: `[{"Status":2,"Error":"no"},{"Status":0,"Error":""}]`, event: "has gained OST0002",
		},
		"in another's name": {
			verb: "order", request: `{"verb":"rotate","by":"bob"}`,
			sent: `order {"verb":"rotate","by":"ann"}`, reply: `{}`, event: "are being replaced",
		},
		"a credential": {verb: "order", request: `{"verb":"tool"}`, sent: `order {"verb":"tool","by":"ann"}`, reply: `{}`},
		"list":         {verb: "snapshots", request: `{"verb":"list"}`, sent: `snapshots {"verb":"list"}`, reply: `{}`, viewersMay: true},
		"preview": {
			verb: "snapshots", request: `{"verb":"create","preview":true}`,
			sent: `snapshots {"verb":"create","preview":true}`, reply: `{}`,
		},
		"polled": {
			verb: "snapshots", request: `{"verb":"create"}`,
			sent: `ui.snapshots {"id":"ID","order":{"verb":"create"},"by":"ann"}`, reply: `{"done":true,"status":{}}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := &recorder{reply: c.reply}
			d := offerAll(l)
			do := func(user User) error {
				l.sent = ""
				_, err := d.DoJSON(t.Context(), user, c.verb, []byte(c.request))
				return err
			}
			if err := do(ann); !errors.Is(err, ErrStarting) || l.sent != "" {
				t.Errorf("during the start: %v, sent %s", err, l.sent)
			}
			d.SetReady()
			if err := do(User{Name: "vic"}); (err == nil) != c.viewersMay || (l.sent != "") != c.viewersMay {
				t.Errorf("a viewer: %v, sent %s", err, l.sent)
			}
			if err := do(ann); err != nil || l.sent != c.sent {
				t.Errorf("%v, sent %s", err, l.sent)
			}
			titles := ""
			for _, e := range d.registry.Events(0) {
				titles += e.Title
			}
			if titles != c.event {
				t.Errorf("recorded %q", titles)
			}
		})
	}
}

func TestUsersReachNoVerbOfTheReplicas(t *testing.T) {
	l := new(recorder)
	d := offerAll(l)
	d.SetReady()
	if _, err := d.DoJSON(t.Context(), ann, string(Snapshots.Polling.Verb), []byte(`{}`)); err == nil || l.sent != "" {
		t.Errorf("%v, sent %s", err, l.sent)
	}
}
