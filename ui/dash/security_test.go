package dash_test

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/ui/dash"
)

// guarded serves a registry with one parameter, on loopback or everywhere, with a data folder.
type guarded struct {
	t     *testing.T
	base  string
	dir   string
	value *string
	http  *http.Client
	reg   *stats.Registry
}

func startGuarded(t *testing.T, listen string) *guarded {
	t.Helper()
	g := &guarded{t: t, dir: t.TempDir(), value: new(string), reg: stats.NewRegistry(),
		http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}}
	g.reg.Param("osc.x.max_dirty_mb", "A parameter.", func() string { return *g.value }, func(v string) error { *g.value = v; return nil })
	s, err := dash.New(dash.Options{Registry: g.reg, Log: testLog(t), Listen: listen, Dir: g.dir, Hosts: []string{"Strake.Example"}})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeServer(t, s) })
	s.Ready()
	_, port, err := net.SplitHostPort(s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	g.base = strings.SplitAfter(s.URL(), "://")[0] + "127.0.0.1:" + port
	return g
}

func (g *guarded) token() string {
	g.t.Helper()
	path := filepath.Join(g.dir, dash.TokenFile)
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		g.t.Fatalf("%v, mode %v", err, info.Mode())
	}
	b, err := os.ReadFile(path)
	if err != nil || len(b) < 64 {
		g.t.Fatal(err, len(b))
	}
	return strings.TrimSpace(string(b))
}

// send sends a request with a JSON body and headers, names and values in turn.
func (g *guarded) send(method, path, body string, headers ...string) (*http.Response, string) {
	g.t.Helper()
	req, err := http.NewRequestWithContext(g.t.Context(), method, g.base+path, strings.NewReader(body))
	if err != nil {
		g.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		if headers[i] == "Host" {
			req.Host = headers[i+1]
		} else {
			req.Header.Set(headers[i], headers[i+1])
		}
	}
	resp, err := g.http.Do(req)
	if err != nil {
		g.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		g.t.Fatal(err)
	}
	return resp, string(b)
}

// login returns the cookie and the token against forged requests.
func (g *guarded) login(secret string) (cookie, csrf string) {
	g.t.Helper()
	resp, body := g.send("POST", "/api/v1/session", `{"secret":"`+secret+`"}`)
	var s struct {
		LoggedIn bool
		CSRF     string
	}
	if err := json.Unmarshal([]byte(body), &s); err != nil || resp.StatusCode != 200 || !s.LoggedIn || len(resp.Cookies()) != 1 {
		g.t.Fatalf("login: %d %v %s", resp.StatusCode, err, body)
	}
	c := resp.Cookies()[0]
	if !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || c.Secure != strings.HasPrefix(g.base, "https") {
		g.t.Errorf("cookie %v", c)
	}
	return c.Name + "=" + c.Value, s.CSRF
}

const change = `{"path":"osc.x.max_dirty_mb","value":"7"}`

// Case 56: nobody changes anything without a login, a token against forged requests, and a method that says so.
func TestChangesNeedLogin(t *testing.T) {
	g := startGuarded(t, "127.0.0.1:0")
	cookie, csrf := g.login(g.token())
	for name, c := range map[string]struct {
		method  string
		status  int
		headers []string
	}{
		"nobody":               {"PUT", 401, nil},
		"a wrong token":        {"PUT", 401, []string{"Authorization", "Bearer " + strings.Repeat("0", 64)}},
		"a forged request":     {"PUT", 403, []string{"Cookie", cookie}},
		"an old token":         {"PUT", 403, []string{"Cookie", cookie, "X-Strake-CSRF", "x"}},
		"another site":         {"PUT", 403, []string{"Cookie", cookie, "X-Strake-CSRF", csrf, "Sec-Fetch-Site", "cross-site"}},
		"another origin":       {"PUT", 403, []string{"Cookie", cookie, "X-Strake-CSRF", csrf, "Origin", "http://evil.example"}},
		"a name that is moved": {"PUT", 421, []string{"Cookie", cookie, "X-Strake-CSRF", csrf, "Host", "evil.example"}},
		"a GET":                {"GET", 200, []string{"Cookie", cookie, "X-Strake-CSRF", csrf}},
	} {
		resp, body := g.send(c.method, "/api/v1/params?value=9&pattern=osc.x.*", change, c.headers...)
		if resp.StatusCode != c.status || *g.value != "" {
			t.Errorf("%s: %d %s, the value is %q", name, resp.StatusCode, body, *g.value)
		}
		if kind := resp.Header.Get("Content-Type"); c.status != 200 && kind != "application/problem+json" {
			t.Errorf("%s: Content-Type %q", name, kind)
		}
	}
	if resp, body := g.send("PUT", "/api/v1/params", change, "Cookie", cookie, "X-Strake-CSRF", csrf, "Sec-Fetch-Site", "same-origin"); resp.StatusCode != 200 || *g.value != "7" {
		t.Fatalf("the page itself: %d %s", resp.StatusCode, body)
	}
	*g.value = ""
	if resp, body := g.send("PUT", "/api/v1/params", change, "Authorization", "Bearer "+g.token()); resp.StatusCode != 200 || *g.value != "7" {
		t.Errorf("a script: %d %s", resp.StatusCode, body)
	}
	audit := g.reg.Events(0)
	if len(audit) != 2 || audit[0].Subject != "osc.x.max_dirty_mb" || !strings.Contains(audit[0].By, "127.0.0.1") {
		t.Errorf("what was written down: %+v", audit)
	}
	if resp, _ := g.send("DELETE", "/api/v1/session", "", "Cookie", cookie); resp.StatusCode != 200 {
		t.Errorf("logging out: %d", resp.StatusCode)
	}
	if resp, _ := g.send("PUT", "/api/v1/params", change, "Cookie", cookie, "X-Strake-CSRF", csrf); resp.StatusCode != 401 {
		t.Errorf("after logging out: %d", resp.StatusCode)
	}
	for _, path := range []string{"/api/v1/profile?seconds=1", "/api/v1/files"} {
		if resp, _ := g.send("GET", path, ""); resp.StatusCode != 401 {
			t.Errorf("%s without a login: %d", path, resp.StatusCode)
		}
		cookie, _ := g.login(g.token())
		if resp, _ := g.send("GET", path, "", "Cookie", cookie); resp.StatusCode != 403 {
			t.Errorf("%s with the cookie alone: %d", path, resp.StatusCode)
		}
	}
}

// Elsewhere than on loopback there is TLS, and nothing to read without a login.
func TestElsewhereAllIsBehindLogin(t *testing.T) {
	g := startGuarded(t, "0.0.0.0:0")
	if !strings.HasPrefix(g.base, "https://") {
		t.Fatalf("served at %s", g.base)
	}
	for path, status := range map[string]int{"/": 200, "/healthz": 200, "/api/v1/session": 200, "/api/v1/overview": 401, "/metrics": 404, "/api/v1/events?about=": 401, "/api/v1/params": 401} {
		if resp, body := g.send("GET", path, ""); resp.StatusCode != status {
			t.Errorf("%s: %d %s", path, resp.StatusCode, body)
		}
	}
	cookie, _ := g.login(g.token())
	if resp, _ := g.send("GET", "/api/v1/overview", "", "Cookie", cookie); resp.StatusCode != 200 {
		t.Errorf("logged in: %d", resp.StatusCode)
	}
	for host, status := range map[string]int{"strake.example": 200, "STRAKE.example.:9881": 200, "localhost": 200, "other.example": 421, "192.0.2.1": 421} {
		if resp, _ := g.send("GET", "/healthz", "", "Host", host); resp.StatusCode != status {
			t.Errorf("Host %s: %d, want %d", host, resp.StatusCode, status)
		}
	}
	if _, err := os.Stat(filepath.Join(g.dir, "dashboard.key")); err != nil {
		t.Errorf("the certificate is not kept: %v", err)
	}
}

func TestPassword(t *testing.T) {
	g := startGuarded(t, "127.0.0.1:0")
	if dash.SetPassword(g.dir, "short") == nil {
		t.Error("a password of five letters was taken")
	}
	if err := dash.SetPassword(g.dir, "correct horse"); err != nil {
		t.Fatal(err)
	}
	g.login("correct horse")
	// The same password with few rounds: under the race detector on a busy host, five full derivations outlast the minute that failures count for.
	key, err := pbkdf2.Key(sha256.New, "correct horse", []byte("sixteen of salt."), 1000, sha256.Size)
	if err == nil {
		err = os.WriteFile(filepath.Join(g.dir, dash.PasswordFile), fmt.Appendf(nil, "pbkdf2-sha256 1000 %x %x\n", "sixteen of salt.", key), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	g.login("correct horse")
	// Five wrong ones, and even the right one has to wait.
	for i := range 6 {
		want := 401
		if i == 5 {
			want = 429
		}
		if resp, _ := g.send("POST", "/api/v1/session", `{"secret":"wrong horse"}`); resp.StatusCode != want || want == 429 && resp.Header.Get("Retry-After") == "" {
			t.Errorf("try %d: %d, want %d", i, resp.StatusCode, want)
		}
	}
	if resp, _ := g.send("POST", "/api/v1/session", `{"secret":"correct horse"}`); resp.StatusCode != 429 {
		t.Errorf("after too many: %d", resp.StatusCode)
	}
	cookie, csrf := g.login(g.token()) // Nobody can lock the token out.
	if _, body := g.send("GET", "/api/v1/session", "", "Cookie", cookie); strings.Contains(body, csrf) {
		t.Errorf("the cookie alone gives what a change needs: %s", body)
	}
}

func TestHeadAnswersAsGet(t *testing.T) {
	g := startGuarded(t, "127.0.0.1:0")
	for _, path := range []string{"/", "/api/v1/overview", "/api/v1/locks", "/api/v1/quota", "/api/v1/hashtables", "/api/v1/targets", "/api/v1/clients", "/api/v1/jobs",
		"/api/v1/recovery", "/api/v1/params", "/api/v1/events", "/api/v1/history", "/api/v1/health", "/api/v1/session", "/api/v1/openapi.json", "/nothing"} {
		got, body := g.send("GET", path, "")
		head, none := g.send("HEAD", path, "")
		if head.StatusCode != got.StatusCode || none != "" || body == "" || head.Header.Get("Content-Type") != got.Header.Get("Content-Type") {
			t.Errorf("%s: GET %d, HEAD %d %q", path, got.StatusCode, head.StatusCode, none)
		}
		if path != "/nothing" && got.StatusCode != 200 {
			t.Errorf("%s: %d %s", path, got.StatusCode, body)
		}
	}
}

// A new password or token ends every session, and the live feeds that they have open.
func TestNewSecretEndsSessions(t *testing.T) {
	for _, file := range []string{dash.PasswordFile, dash.TokenFile} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			g := startGuarded(t, "0.0.0.0:0")
			g.http.Timeout = 30 * time.Second
			cookie, csrf := g.login(g.token())
			req, _ := http.NewRequestWithContext(t.Context(), "GET", g.base+"/api/v1/events?about=", nil)
			req.Header.Set("Cookie", cookie)
			feed, err := g.http.Do(req)
			if err != nil || feed.StatusCode != 200 {
				t.Fatal(feed, err)
			}
			defer feed.Body.Close()
			if err := os.WriteFile(filepath.Join(g.dir, file), []byte("another"), 0o600); err != nil {
				t.Fatal(err)
			}
			if resp, _ := g.send("PUT", "/api/v1/params", change, "Cookie", cookie, "X-Strake-CSRF", csrf); resp.StatusCode != 401 {
				t.Errorf("a change: %d", resp.StatusCode)
			}
			if _, err := io.Copy(io.Discard, feed.Body); err != nil {
				t.Errorf("the live feed goes on: %v", err)
			}
		})
	}
}

func TestQuotaOfNobodyIsNotRoots(t *testing.T) {
	g := startGuarded(t, "127.0.0.1:0")
	if resp, body := g.send("PUT", "/api/v1/quota", `{"kind":"usr","id":null}`, "Authorization", "Bearer "+g.token()); resp.StatusCode != 400 {
		t.Errorf("%d %s", resp.StatusCode, body)
	}
}
