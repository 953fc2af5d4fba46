package dash

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/account"
)

// staffed is a follower's dashboard with a viewer and an admin, whose own copy of the accounts changes only when it asks for fresh ones.
type staffed struct {
	*Server
	t             *testing.T
	url           string
	viewer, admin string // tokens

	mu            sync.Mutex
	leaders, copy account.Book // leaders is nil while the follower is cut off; guarded by mu
}

func newStaffed(t *testing.T, proxies ...netip.Addr) *staffed {
	s := &staffed{t: t}
	s.leaders = account.Book{{Name: "ann", Role: account.Admin}, {Name: "vic", Role: account.Viewer}}
	s.admin, s.leaders[0].TokenHash = account.NewToken()
	s.viewer, s.leaders[1].TokenHash = account.NewToken()
	accounts := func(_ context.Context, fresh bool) (account.Book, bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		confirmed := fresh && s.leaders != nil
		if confirmed {
			s.copy = s.leaders
		}
		return s.copy, confirmed
	}
	registry := stats.NewRegistry()
	registry.Param("knob", "For the test.", func() string { return "" }, func(string) error { return nil })
	var err error
	s.Server, err = New(Options{Registry: registry, Log: slog.New(slog.DiscardHandler), Listen: "127.0.0.1:0", Dir: t.TempDir(),
		Accounts: accounts, Proxies: proxies, Metrics: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})})
	if err == nil {
		err = s.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	s.url = strings.TrimSuffix(s.URL(), "/")
	return s
}

// send makes a request with headers in pairs, and returns the reply with its body.
func (s *staffed) send(method, path, body string, headers ...string) (*http.Response, string) {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	r.Close = true
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	reply, err := http.DefaultClient.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer reply.Body.Close()
	text, _ := io.ReadAll(reply.Body)
	return reply, string(text)
}

func (s *staffed) want(code int, method, path, body string, headers ...string) {
	s.t.Helper()
	if reply, text := s.send(method, path, body, headers...); reply.StatusCode != code {
		s.t.Errorf("%s %s: %d, want %d: %s", method, path, reply.StatusCode, code, text)
	}
}

const turnKnob = `{"path":"knob","value":"1"}`

func TestViewerIsRefusedEveryChangingRoute(t *testing.T) {
	s := newStaffed(t)
	var document struct{ Paths map[string]map[string]any }
	_, text := s.send(http.MethodGet, "/api/v1/openapi.json", "")
	var session sessionView
	login, said := s.send(http.MethodPost, "/api/v1/session", `{"secret":"`+s.viewer+`"}`)
	if json.Unmarshal([]byte(text), &document) != nil || json.Unmarshal([]byte(said), &session) != nil || session.Role != account.Viewer {
		t.Fatalf("the login: %s", said)
	}
	walked := 0
	for path, methods := range document.Paths {
		for method := range methods {
			if method == "get" || path == "/api/v1/session" {
				continue
			}
			walked++
			for _, query := range []string{"", "?preview=1", "?node=other"} {
				s.want(http.StatusForbidden, strings.ToUpper(method), path+query, "{}", "Authorization", "Bearer "+s.viewer)
				s.want(http.StatusForbidden, strings.ToUpper(method), path+query, "{}", "Cookie", login.Cookies()[0].String(), csrfHeader, session.CSRF)
			}
		}
	}
	if walked < 25 {
		t.Errorf("only %d routes change something", walked)
	}
	for _, path := range []string{"files", "usage", "trash", "profile"} {
		s.want(http.StatusForbidden, http.MethodGet, "/api/v1/"+path, "", "Authorization", "Bearer "+s.viewer)
	}
	for _, path := range []string{"snapshots", "cluster"} { // The viewer is let in, and learns that this process has no MDT.
		s.want(http.StatusConflict, http.MethodGet, "/api/v1/"+path, "", "Authorization", "Bearer "+s.viewer)
	}
}

func TestRemovedAccountChangesNothingAtAFollower(t *testing.T) {
	s := newStaffed(t)
	s.want(http.StatusOK, http.MethodPut, "/api/v1/params", turnKnob, "Authorization", "Bearer "+s.admin)
	s.mu.Lock()
	s.leaders = s.leaders[1:]
	s.mu.Unlock()
	s.want(http.StatusUnauthorized, http.MethodPut, "/api/v1/params", turnKnob, "Authorization", "Bearer "+s.admin)
	if events := s.opts.Registry.Events(0); len(events) != 1 || events[0].By != "ann at 127.0.0.1" {
		t.Errorf("%+v", events)
	}
}

func TestNoAccountChangesAnythingAtACutOffFollower(t *testing.T) {
	s := newStaffed(t)
	s.want(http.StatusOK, http.MethodPut, "/api/v1/params", turnKnob, "Authorization", "Bearer "+s.admin)
	s.mu.Lock()
	s.leaders = nil
	s.mu.Unlock()
	s.want(http.StatusServiceUnavailable, http.MethodPut, "/api/v1/params", turnKnob, "Authorization", "Bearer "+s.admin)
}

func TestAViewersLoginsEndNoOtherSession(t *testing.T) {
	s := newStaffed(t)
	var session sessionView
	login, said := s.send(http.MethodPost, "/api/v1/session", `{"secret":"`+s.admin+`"}`)
	if err := json.Unmarshal([]byte(said), &session); err != nil {
		t.Fatal(err)
	}
	for range sessionsMax {
		s.send(http.MethodPost, "/api/v1/session", `{"secret":"`+s.viewer+`"}`)
	}
	s.want(http.StatusOK, http.MethodPut, "/api/v1/params", turnKnob, "Cookie", login.Cookies()[0].String(), csrfHeader, session.CSRF)
}

func TestBehindAReverseProxy(t *testing.T) {
	s := newStaffed(t, netip.MustParseAddr("127.0.0.1"))
	backend, _ := url.Parse(s.url)
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(backend)
		r.Out.Close = true
		r.Out.Header.Set("X-Forwarded-For", "203.0.113.99, "+r.In.Header.Get("Browser"))
		r.Out.Header.Set("X-Forwarded-Proto", "https")
	}})
	defer proxy.Close()
	s.url = proxy.URL
	s.want(http.StatusUnauthorized, http.MethodGet, "/metrics", "", "Browser", "192.0.2.1")
	s.want(http.StatusOK, http.MethodGet, "/metrics", "", "Browser", "192.0.2.1", "Authorization", "Bearer "+s.viewer)
	for range failuresMax {
		s.want(http.StatusUnauthorized, http.MethodPost, "/api/v1/session", `{"secret":"wrong"}`, "Browser", "192.0.2.1")
	}
	s.want(http.StatusTooManyRequests, http.MethodPost, "/api/v1/session", `{"secret":"wrong"}`, "Browser", "192.0.2.1")
	s.want(http.StatusUnauthorized, http.MethodPost, "/api/v1/session", `{"secret":"wrong"}`, "Browser", "192.0.2.2")
	login, _ := s.send(http.MethodPost, "/api/v1/session", `{"secret":"`+s.admin+`"}`, "Browser", "192.0.2.2")
	if cookies := login.Cookies(); len(cookies) != 1 || !cookies[0].Secure {
		t.Errorf("cookies %v", cookies)
	}
	s.want(http.StatusOK, http.MethodPut, "/api/v1/params", turnKnob, "Browser", "192.0.2.2", "Authorization", "Bearer "+s.admin)
	if events := s.opts.Registry.Events(0); len(events) != 1 || events[0].By != "ann at 192.0.2.2" {
		t.Errorf("%+v", events)
	}
}

func TestOnlyAProxyNamesTheSender(t *testing.T) {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("X-Forwarded-For", "203.0.113.99")
	if got := addressOf(behindProxy(r, []netip.Addr{netip.MustParseAddr("127.0.0.1")})); got != addressOf(r) {
		t.Errorf("the request counts as from %s", got)
	}
}

func TestTunnelsHaveCookiesOfTheirOwn(t *testing.T) {
	g := &gate{cookie: "strake_9881"}
	for host, want := range map[string]string{"localhost:9001": "strake_9001", "localhost:9881": "strake_9881", "strake.example.org": "strake_9881"} {
		if got := g.cookieOf(&http.Request{Host: host}); got != want {
			t.Errorf("%s: %s", host, got)
		}
	}
}

func TestPanicOfAForwardedRequestIsAnError(t *testing.T) {
	s := newStaffed(t)
	s.echo.GET("/faulty", func(echo.Context) error { panic("a fault") })
	packed, _ := pack(question{Method: http.MethodGet, URL: "/faulty"})
	if _, err := s.Answer(t.Context(), packed, true); err == nil {
		t.Error("no error")
	}
}

func TestRefusalSaysWhereAccountsAreValid(t *testing.T) {
	s, err := New(Options{Registry: stats.NewRegistry(), Log: slog.New(slog.DiscardHandler), Listen: "127.0.0.1:0", Dir: t.TempDir()})
	if err == nil {
		err = s.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	token, _ := account.NewToken()
	bearer := httptest.NewRequest(http.MethodGet, "/", nil)
	bearer.Header.Set("Authorization", "Bearer "+token)
	plain := httptest.NewRequest(http.MethodGet, "/", nil)
	refusals := map[string]error{}
	_, refusals["a bearer token"] = s.gate.identify(bearer, forAdmins, s.now())
	_, refusals["no login"] = s.gate.identify(plain, forAdmins, s.now())
	_, _, refusals["a token as the secret"] = s.gate.enter(plain, &loginBody{Secret: token}, s.now())
	_, _, refusals["a password"] = s.gate.enter(plain, &loginBody{User: "ann", Secret: "a password"}, s.now())
	for name, err := range refusals {
		if err == nil || !strings.Contains(err.Error(), "accounts are valid only on the dashboards of the MDS and its replicas") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
