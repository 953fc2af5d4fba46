package dash

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/internal/account"
)

// Bounds of logins.
const (
	// sessionTime is how long one lasts, sessionsMax how many there are; the oldest one goes for one too many.
	sessionTime = 12 * time.Hour
	sessionsMax = 256
	// failuresMax is how many logins may fail in failureTime, of one address and of all together ten times that.
	failuresMax = 5
	failureTime = time.Minute
	// checksMax is how many passwords are checked at once: that takes a processor for a while.
	checksMax = 2
)

// csrfHeader is what a change has to carry.
const csrfHeader = "X-Strake-CSRF"

// access is who may use a route.
type access uint8

const (
	forAll     access = iota // without a login, everywhere
	forReaders               // without a login on loopback only
	forViewers               // behind a login everywhere, with the token that only our pages can send: other ports of this host get the cookie too
	forAdmins                // as forViewers, with the role admin
)

// gate knows who is logged in. Sessions are in memory: a restart ends them, and so does a new password or token.
type gate struct {
	secrets  *secrets
	accounts func(ctx context.Context, fresh bool) (_ account.Book, confirmed bool) // may be nil
	loopback bool
	cookie   string
	seal     [32]byte // makes the token of a session from its name
	checks   chan struct{}

	mu       sync.Mutex
	sessions map[string]*login // by the hash of what the cookie holds; guarded by mu
	// They are apart, so that a program with a revoked token locks no person out.
	loginFailures, tokenFailures failureLog
}

// failureLog counts wrong secrets. The zero value is ready.
type failureLog struct {
	mu       sync.Mutex
	failures map[string]*failures // by address; "" is all together; guarded by mu
}

func (g *failureLog) forget(from string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.failures, from)
}

// login is one session.
type login struct {
	account account.Account // as it was at the login
	from    string
	ends    time.Time
	csrf    string
	// stamp is that of the secrets at the login.
	stamp [sha256.Size]byte
}

type failures struct {
	n     int
	since time.Time
}

func newGate(s *secrets, loopback bool, port int) (*gate, error) {
	g := &gate{secrets: s, loopback: loopback, cookie: fmt.Sprintf("strake_%d", port), checks: make(chan struct{}, checksMax),
		sessions: map[string]*login{}}
	_, err := rand.Read(g.seal[:])
	return g, err
}

// addressOf is where a request comes from, without the port.
func addressOf(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}

// keyOf is what a session is found by: a look at memory does not give what a browser must send.
func keyOf(cookie string) string {
	sum := sha256.Sum256([]byte(cookie))
	return string(sum[:])
}

// cookieOf names the cookie by the port that the browser uses, so that tunnels to several dashboards do not share one.
func (g *gate) cookieOf(r *http.Request) string {
	_, text, _ := net.SplitHostPort(r.Host)
	if port, err := strconv.ParseUint(text, 10, 16); err == nil {
		return fmt.Sprintf("strake_%d", port)
	}
	return g.cookie
}

// session finds who sent a request; nil when nobody is logged in.
func (g *gate) session(r *http.Request, now time.Time) *login {
	c, err := r.Cookie(g.cookieOf(r))
	if err != nil {
		return nil
	}
	g.mu.Lock()
	l := g.sessions[keyOf(c.Value)]
	g.mu.Unlock()
	if l == nil || now.After(l.ends) || !g.isCurrent(r.Context(), l.account) {
		return nil
	}
	if l.account == secretHolder() && l.stamp != g.secrets.stamp() {
		return nil
	}
	return l
}

// enter checks a secret and makes a session; the value is for the cookie.
func (g *gate) enter(r *http.Request, b *loginBody, now time.Time) (_ string, _ *login, err error) {
	from, stamp := addressOf(r), g.secrets.stamp() // before the check, which takes long enough for a new password to be set
	who, found := g.byToken(r, b.Secret, now)
	if !found {
		if who, err = g.checkPassword(r, b, now); err != nil {
			return "", nil, err
		}
	}
	var random [32]byte
	rand.Read(random[:])
	value := hex.EncodeToString(random[:])
	mac := hmac.New(sha256.New, g.seal[:])
	mac.Write(random[:])
	l := &login{account: who, from: from, stamp: stamp, ends: now.Add(sessionTime), csrf: hex.EncodeToString(mac.Sum(nil))}
	if who == secretHolder() { // A viewer must not be able to clear the count of guesses at other accounts.
		g.loginFailures.forget(from)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sessions[keyOf(value)] = l
	for len(g.sessions) > sessionsMax {
		g.dropOldestLocked()
	}
	return value, l, nil
}

// checkPassword is the part of a login that is rationed. The token is not, so nobody can lock it out.
func (g *gate) checkPassword(r *http.Request, b *loginBody, now time.Time) (who account.Account, err error) {
	from := addressOf(r)
	if wait := g.loginFailures.waits(from, now); wait > 0 {
		return who, tooMany(wait)
	}
	select {
	case g.checks <- struct{}{}:
		defer func() { <-g.checks }()
	default:
		return who, tooMany(time.Second)
	}
	right, wrong := false, "that is neither the password nor what is in "+g.secrets.hint()
	if b.User == "" || b.User == account.SharedName {
		who, right = secretHolder(), g.secrets.isPassword(b.Secret)
	} else {
		who, right = g.book(r.Context(), true).ByPassword(b.User, b.Secret)
		wrong = "no account has that name and password"
	}
	if !right {
		g.loginFailures.failed(from, now)
		return who, g.refuse(wrong)
	}
	return who, nil
}

// notFromHere refuses what a dashboard may not ask of other processes.
func notFromHere() error {
	return echo.NewHTTPError(http.StatusForbidden, "Only the dashboard of the MDS may do that on other nodes; open that one.")
}

// dropOldestLocked ends a session of the account that has the most, so that a script which logs in for each request ends only its own.
func (g *gate) dropOldestLocked() {
	count := map[string]int{}
	for _, l := range g.sessions {
		count[l.account.Name]++
	}
	oldest := slices.MinFunc(slices.Collect(maps.Keys(g.sessions)), func(x, y string) int {
		a, b := g.sessions[x], g.sessions[y]
		return cmp.Or(cmp.Compare(count[b.account.Name], count[a.account.Name]), a.ends.Compare(b.ends))
	})
	delete(g.sessions, oldest)
}

// leave ends a session.
func (g *gate) leave(r *http.Request) {
	if c, err := r.Cookie(g.cookieOf(r)); err == nil {
		g.mu.Lock()
		delete(g.sessions, keyOf(c.Value))
		g.mu.Unlock()
	}
}

// waits is how long an address has to wait until it may try again.
func (g *failureLog) waits(from string, now time.Time) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	wait := time.Duration(0)
	for key, limit := range map[string]int{from: failuresMax, "": 10 * failuresMax} {
		if f := g.failures[key]; f != nil && f.n >= limit {
			wait = max(wait, f.since.Add(failureTime).Sub(now))
		}
	}
	return wait
}

// failed counts a login that was refused.
func (g *failureLog) failed(from string, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failures == nil {
		g.failures = map[string]*failures{}
	}
	for key, f := range g.failures {
		if now.Sub(f.since) >= failureTime {
			delete(g.failures, key)
		}
	}
	for _, key := range []string{from, ""} {
		f := g.failures[key]
		if f == nil {
			if len(g.failures) >= 10*sessionsMax {
				continue // all together are counted still
			}
			f = &failures{since: now}
			g.failures[key] = f
		}
		f.n++
	}
}

// errWait is a refusal that ends by itself.
type errWait struct {
	*echo.HTTPError
	after time.Duration
}

// Unwrap gives the answer.
func (e *errWait) Unwrap() error { return e.HTTPError }

func tooMany(wait time.Duration) error {
	return &errWait{echo.NewHTTPError(http.StatusTooManyRequests, "too many logins have failed; wait a minute"), wait}
}

// retryAfter is in seconds what an error asks to wait, 0 for none.
func retryAfter(err error) int {
	if w, ok := errors.AsType[*errWait](err); ok {
		return int(w.after/time.Second) + 1
	}
	return 0
}
