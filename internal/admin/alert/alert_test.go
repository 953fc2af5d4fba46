package alert

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
)

// look is a span of observations, 5 s apart, that all have the same findings.
type look struct {
	seconds  int
	findings []admin.Finding
	partial  bool
	// failover makes the ledger anew from its JSON first.
	failover bool
	// to replaces the destinations from here on.
	to []string
}

func TestLedger(t *testing.T) {
	disk := admin.Finding{Severity: admin.Warning, Kind: admin.KindTargetDown, Subject: "OST1", Title: "is offline"}
	degraded := admin.Finding{Severity: admin.Warning, Kind: admin.KindFilesDegraded, Subject: "FS"}
	with := func(f admin.Finding, change func(*admin.Finding)) []admin.Finding {
		change(&f)
		return []admin.Finding{f}
	}
	down := []admin.Finding{disk}
	worse := with(disk, func(f *admin.Finding) { f.Severity = admin.Critical })
	held := with(disk, func(f *admin.Finding) { f.Held = true })
	reworded := with(disk, func(f *admin.Finding) { f.Title = "is still offline" })
	hint := with(disk, func(f *admin.Finding) { f.Severity = admin.Hint })
	cause := with(disk, func(f *admin.Finding) { f.Effects = []admin.Finding{degraded} })
	const begins, ends = "a begins warning OST1", "a ends warning OST1"
	for name, c := range map[string]struct {
		looks []look
		want  []string
	}{
		"brief":             {[]look{{seconds: 10, findings: down}, {seconds: 60}}, nil},
		"a hint":            {[]look{{seconds: 60, findings: hint}}, nil},
		"begins and ends":   {[]look{{seconds: 60, findings: down}, {seconds: 60, findings: reworded}, {seconds: 60}}, []string{begins, ends}},
		"flaps":             {[]look{{seconds: 20, findings: down}, {seconds: 20}, {seconds: 20, findings: down}}, []string{begins}},
		"a failover":        {[]look{{seconds: 20, findings: down}, {seconds: 20, failover: true}, {seconds: 60, findings: down}}, []string{begins}},
		"ends elsewhere":    {[]look{{seconds: 20, findings: down}, {seconds: 60, failover: true}}, []string{begins, ends}},
		"unknown is no end": {[]look{{seconds: 20, findings: down}, {seconds: 600, partial: true}}, []string{begins}},
		"held":              {[]look{{seconds: 600, findings: held}, {seconds: 10, findings: down}}, nil},
		"held once open":    {[]look{{seconds: 20, findings: down}, {seconds: 600, findings: held}}, []string{begins}},
		"briefly worse":     {[]look{{seconds: 20, findings: down}, {seconds: 10, findings: worse}, {seconds: 20, findings: down}}, []string{begins}},
		"an effect":         {[]look{{seconds: 60, findings: cause}}, []string{begins}},
		"worse, then milder": {
			[]look{{seconds: 20, findings: down}, {seconds: 20, findings: worse}, {seconds: 60, findings: down}, {seconds: 60}},
			[]string{begins, "a begins critical OST1", "a ends critical OST1"},
		},
		"a failover that counts for long": {
			[]look{{seconds: 20, findings: down}, {seconds: 60, findings: worse, partial: true, failover: true}, {seconds: 60, findings: down}},
			[]string{begins},
		},
		"becomes an effect": {
			[]look{{seconds: 20, findings: []admin.Finding{degraded}}, {seconds: 60, findings: cause}},
			[]string{"a begins warning FS", begins},
		},
		"destinations change": {
			[]look{{seconds: 20, findings: down}, {seconds: 5, findings: down, to: []string{"a", "b"}}, {seconds: 60, to: []string{"b", "c"}}},
			[]string{begins, "b begins warning OST1", "b ends warning OST1"},
		},
	} {
		if got := play(t, c.looks); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func play(t *testing.T, looks []look) (sent []string) {
	l, now, to := new(Ledger), time.Unix(1e9, 0), []string{"a"}
	for _, look := range looks {
		if look.to != nil {
			to = look.to
		}
		if look.failover {
			text, _ := json.Marshal(l)
			l = new(Ledger)
			if err := json.Unmarshal(text, l); err != nil {
				t.Fatal(err)
			}
		}
		for range look.seconds / 5 {
			now = now.Add(5 * time.Second)
			l.Observe(&Observation{Now: now, Findings: look.findings, Partial: look.partial}, to)
			for _, name := range to {
				for _, m := range l.Waiting(name) {
					sent = append(sent, fmt.Sprint(name, " ", m.Event, " ", m.Severity, " ", m.Subject))
					l.Delivered(name, m.ID)
				}
			}
		}
	}
	return sent
}

// memoryStore fails with err, and hangs until release is closed, if those are set.
type memoryStore struct {
	err     error
	release chan struct{}
	text    []byte
	// unreadable is how many loads fail.
	unreadable int
}

func (s *memoryStore) Load() ([]byte, error) {
	if s.release != nil && s.unreadable > 0 {
		<-s.release
	}
	if s.unreadable > 0 {
		s.unreadable--
		return nil, status.IO
	}
	return s.text, nil
}

func (s *memoryStore) Save(_ context.Context, text []byte) error {
	if s.release != nil {
		<-s.release
	} else if s.err == nil {
		s.text = text
	}
	return s.err
}

// hook is a webhook that replies with the codes in turn, and then with 200.
type hook struct {
	mu     sync.Mutex
	codes  []int
	bodies []map[string]string
}

func (h *hook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.mu.Lock()
	defer h.mu.Unlock()
	body := map[string]string{}
	_ = json.NewDecoder(r.Body).Decode(&body)
	h.bodies = append(h.bodies, body)
	if len(h.codes) > 0 {
		w.Header().Set("Location", "/moved")
		w.WriteHeader(h.codes[0])
		h.codes = h.codes[1:]
	}
}

func (h *hook) received() []map[string]string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.bodies)
}

func serveHook(t *testing.T, codes ...int) (*hook, Destinations) {
	h := &hook{codes: codes}
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return h, Destinations{{Name: "chat", Webhook: server.URL + "/hidden"}}
}

// watch runs a new watcher on one finding.
func watch(t *testing.T, store Store, to Destinations, steps int) *Watcher {
	w := NewWatcher(store, slog.New(slog.DiscardHandler))
	w.patience = time.Minute
	o := &Observation{Now: time.Unix(1e9, 0), Findings: []admin.Finding{{Severity: admin.Warning, Subject: "<!here> & co"}}}
	for range steps {
		w.Step(t.Context(), o, to)
		o.Now = o.Now.Add(beginAfter)
	}
	return w
}

func TestAFailedDeliveryIsRetriedByTheNextLeader(t *testing.T) {
	h, to := serveHook(t, http.StatusFound, http.StatusInternalServerError)
	store := new(memoryStore)
	listed := watch(t, store, to, 3).List(to)[0]
	if listed.Waiting != 1 || !strings.Contains(listed.Problem, "500") {
		t.Errorf("%+v", listed)
	}
	for range 2 {
		if listed = watch(t, store, to, 3).List(to)[0]; listed.Waiting != 0 || listed.Problem != "" {
			t.Errorf("%+v", listed)
		}
	}
	got := h.received()
	if len(got) != 3 || got[0]["id"] != got[2]["id"] || got[2]["subject"] != "<!here> & co" || strings.Contains(got[2]["text"], "<") {
		t.Errorf("%q", got)
	}
}

func TestOnlyADeposedLeaderKeepsSilent(t *testing.T) {
	hung := make(chan struct{})
	defer close(hung)
	for name, c := range map[string]struct {
		store *memoryStore
		want  int
	}{"full": {&memoryStore{err: status.NoSpace}, 1}, "hung": {&memoryStore{release: hung}, 1}, "deposed": {&memoryStore{err: ErrDeposed}, 0}} {
		h, to := serveHook(t)
		watch(t, c.store, to, 5)
		if got := h.received(); len(got) != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestAFailedLoadLosesNoMessage(t *testing.T) {
	h, to := serveHook(t, http.StatusInternalServerError)
	store := new(memoryStore)
	watch(t, store, to, 2)
	store.unreadable = 1
	watch(t, store, to, 4)
	if got := h.received(); len(got) != 2 || got[0]["id"] != got[1]["id"] {
		t.Errorf("%q", got)
	}
}

func TestALoadThatHangsHoldsUpNoAlert(t *testing.T) {
	h, to := serveHook(t)
	store := &memoryStore{release: make(chan struct{}), unreadable: 1}
	defer close(store.release)
	watch(t, store, to, 2)
	if got := h.received(); len(got) != 1 {
		t.Errorf("%q", got)
	}
}

func TestSecretsAreNotShown(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	server.Close()
	d := Destination{Name: "chat", Webhook: strings.Replace(server.URL, "//", "//me:hidden@", 1) + "/hidden?key=hidden"}
	err := d.Send(t.Context(), Origin{}.TestMessage("me", time.Now()))
	if shown := fmt.Sprint(err, d.Listed()); err == nil || strings.Contains(shown, "hidden") {
		t.Error(shown)
	}
}

func TestCheckRefuses(t *testing.T) {
	for name, d := range map[string]Destination{
		"nothing":      {Name: "a"},
		"both":         {Name: "a", Webhook: "http://h/hidden", Mail: "a@b", SMTP: "h:25"},
		"no name":      {Webhook: "http://h/hidden"},
		"no scheme":    {Name: "a", Webhook: "h/hidden"},
		"a bad port":   {Name: "a", Webhook: "http://h:99999/hidden"},
		"no server":    {Name: "a", Mail: "a@b"},
		"no port":      {Name: "a", Mail: "a@b", SMTP: "h"},
		"a login":      {Name: "a", Mail: "a@b", SMTP: "me:hidden@h:25"},
		"a header":     {Name: "a", Mail: "a@b\r\nBcc: c@d", SMTP: "h:25"},
		"no password":  {Name: "a", Mail: "a@b", SMTP: "h:25", User: "me"},
		"a format":     {Name: "a", Webhook: "http://h/hidden", Extensions: Extensions{Format: "team"}},
		"two URLs":     {Name: "a", Webhook: "http://h/hidden", Extensions: Extensions{Heartbeat: "http://h/hidden"}},
		"a TLS policy": {Name: "a", Mail: "a@b", SMTP: "h:25", Extensions: Extensions{TLS: "yes"}},
		"a bare login": {Name: "a", Mail: "a@b", SMTP: "h:25", User: "me", Password: "hidden", Extensions: Extensions{TLS: tlsNone}},
		"a command":    {Name: "a", Mail: "a@b", SMTP: "h:25", Extensions: Extensions{HELO: "h\r\nQUIT"}},
		"a bad sender": {Name: "a", Mail: "a@b", SMTP: "h:25", From: "me"},
	} {
		if err := d.Check(); status.Of(err) != status.Invalid || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestNamesStayTextInAMail(t *testing.T) {
	f := admin.Finding{Subject: "größe\r\nBcc: c@d\r\n\r\n", Title: strings.Repeat("ü", 999)}
	m := Origin{FSName: "fs"}.beginning(&f, time.Now(), time.Now())
	composed, err := Destination{Mail: "a@b"}.compose(&m)
	if err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(composed.NewReader())
	parsed, err := mail.ReadMessage(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	subject, err := new(mime.WordDecoder).DecodeHeader(parsed.Header.Get("Subject"))
	body, _ := io.ReadAll(parsed.Body)
	if err != nil || parsed.Header.Get("Bcc") != "" || !strings.HasPrefix(subject, `[fs] WARNING: "größe\r\n`) || len(body) == 0 {
		t.Errorf("%v:\n%s", err, text)
	}
	for line := range bytes.Lines(text) {
		if len(line) > 998 {
			t.Errorf("a line of %d bytes", len(line))
		}
	}
}
