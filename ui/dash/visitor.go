package dash

import (
	"context"
	"crypto/subtle"
	"net/http"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/internal/account"
)

// This file decides who a request is from, and whether that visitor may use its route.

// secretHolder is whoever knows the token or the password of this process's data directory.
func secretHolder() account.Account {
	return account.Account{Name: account.SharedName, Role: account.Admin}
}

// book returns the accounts. Only the processes of the MDT have any.
func (g *gate) book(ctx context.Context, fresh bool) account.Book {
	if g.accounts == nil {
		return nil
	}
	book, _ := g.accounts(ctx, fresh)
	return book
}

// refuse is the error of a failed login. A process without accounts says so.
func (g *gate) refuse(why string) error {
	if g.accounts == nil {
		why += "; accounts are valid only on the dashboards of the MDS and its replicas"
	}
	return echo.NewHTTPError(http.StatusUnauthorized, why)
}

// isCurrent reports whether an account is still as it was when it logged in.
func (g *gate) isCurrent(ctx context.Context, a account.Account) bool {
	if a == secretHolder() {
		return true
	}
	now, err := g.book(ctx, false).Find(a.Name)
	return err == nil && now == a
}

// confirm asks the leader about an account before a change, so that one that was removed can make none at a follower.
func (g *gate) confirm(ctx context.Context, a account.Account) error {
	if a == secretHolder() {
		return nil
	}
	if _, confirmed := g.accounts(ctx, true); !confirmed {
		return echo.NewHTTPError(http.StatusServiceUnavailable,
			"no leader confirms the account "+a.Name+"; try again, or log in with what is in "+g.secrets.hint())
	}
	if !g.isCurrent(ctx, a) {
		return echo.NewHTTPError(http.StatusUnauthorized, "the account "+a.Name+" was changed or removed; log in again")
	}
	return nil
}

// byToken finds who has a token. A token cannot be guessed, so others' failures do not lock it out.
func (g *gate) byToken(r *http.Request, token string, now time.Time) (account.Account, bool) {
	if !strings.HasPrefix(token, account.TokenPrefix) {
		return secretHolder(), g.secrets.isToken(token)
	}
	a, found := g.book(r.Context(), false).ByToken(token)
	if !found && g.tokenFailures.waits(addressOf(r), now) <= 0 && g.loginFailures.waits(addressOf(r), now) <= 0 { // It may have been made a moment ago.
		a, found = g.book(r.Context(), true).ByToken(token)
	}
	return a, found
}

// admit returns who a request is from, or says why it may not pass. The account is zero where the route needs no login.
func (g *gate) admit(r *http.Request, who access, now time.Time) (nobody account.Account, err error) {
	if a, ok := askedOf(r.Context()); ok {
		if who >= forViewers && !a.trusted {
			return nobody, notFromHere()
		}
		return nobody, nil
	}
	if who == forAll || (who == forReaders && !g.loginToRead(r)) {
		return nobody, nil
	}
	a, err := g.identify(r, who, now)
	if err != nil || who < forAdmins {
		return a, err
	}
	if a.Role != account.Admin {
		return nobody, echo.NewHTTPError(http.StatusForbidden, "the account "+a.Name+" is a viewer; this needs the role admin")
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return a, nil
	}
	return a, g.confirm(r.Context(), a)
}

// loginToRead is false only for those who connect from this host by themselves.
func (g *gate) loginToRead(r *http.Request) bool {
	_, proxied := proxiedOf(r.Context())
	return !g.loopback || proxied
}

// identify goes by the token, as scripts send it, or else by the session.
func (g *gate) identify(r *http.Request, who access, now time.Time) (nobody account.Account, err error) {
	if token, sent := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); sent {
		if a, found := g.byToken(r, strings.TrimSpace(token), now); found {
			return a, nil
		}
		if wait := g.tokenFailures.waits(addressOf(r), now); wait > 0 {
			return nobody, tooMany(wait)
		}
		g.tokenFailures.failed(addressOf(r), now)
		return nobody, g.refuse("the token is that of no account here, and not the one in " + g.secrets.hint())
	}
	l := g.session(r, now)
	if l == nil {
		return nobody, g.refuse("log in first, with an account or with what is in " + g.secrets.hint())
	}
	if who >= forViewers && subtle.ConstantTimeCompare([]byte(r.Header.Get(csrfHeader)), []byte(l.csrf)) != 1 {
		return nobody, echo.NewHTTPError(http.StatusForbidden, "the header "+csrfHeader+" is not that of the session; log in again")
	}
	return l.account, nil
}

// visitorKey has, in an echo.Context, the name of the account that was admitted.
const visitorKey = "visitor"

// whoIs names who makes a request, for people who read of changes.
func whoIs(c echo.Context) string {
	if a, ok := askedOf(c.Request().Context()); ok && a.by != "" {
		return a.by
	}
	name, _ := c.Get(visitorKey).(string)
	if name == "" {
		name = account.SharedName
	}
	return name + " at " + addressOf(c.Request())
}
