package dash

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/internal/account"
)

// sessionView is the JSON of /api/v1/session.
type sessionView struct {
	LoginToRead bool   `json:"loginToRead"`
	LoggedIn    bool   `json:"loggedIn"`
	CSRF        string `json:"csrf,omitempty"` // header X-Strake-CSRF of each change
	EndsMs      int64  `json:"endsMs,omitempty"`
	Hint        string `json:"hint"`
	// User and Role are those of who is logged in.
	User string       `json:"user,omitempty"`
	Role account.Role `json:"role,omitempty" enum:"viewer,admin"`
	// OwnNodeOnly: a login here counts for this process alone.
	OwnNodeOnly bool `json:"ownNodeOnly,omitempty"`
}

// loginBody is the body of POST /api/v1/session.
type loginBody struct {
	// User is an account's name. Without one, Secret is a token, or the password of strake passwd.
	User   string `json:"user,omitempty"`
	Secret string `json:"secret"`
}

// bodyOf decodes the JSON of a request. What it does not know is refused: a misspelt limit must not set none.
func bodyOf(c echo.Context, into any) error {
	r := c.Request()
	kind, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	if strings.TrimSpace(kind) != "application/json" {
		return echo.NewHTTPError(http.StatusUnsupportedMediaType, "the body has to be application/json")
	}
	d := json.NewDecoder(io.LimitReader(r.Body, maxBody))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return echo.NewHTTPError(http.StatusBadRequest, "the body is not what this takes: "+printable(err.Error()))
	}
	return nil
}

// ownNodeOnly reports whether there are other processes, which take no orders from this one.
func (s *Server) ownNodeOnly() bool { return s.opts.Link != nil && !s.hostsMGS() }

func (s *Server) sessionOf(r *http.Request, l *login) sessionView {
	v := sessionView{LoginToRead: s.gate.loginToRead(r), Hint: s.secrets.hint(), OwnNodeOnly: s.ownNodeOnly()}
	if l != nil {
		v.LoggedIn, v.EndsMs = true, l.ends.UnixMilli()
		v.User, v.Role = l.account.Name, l.account.Role
	}
	return v
}

func (s *Server) getSession(c echo.Context) error {
	return fresh(c, s.sessionOf(c.Request(), s.gate.session(c.Request(), s.now())))
}

func (s *Server) postSession(c echo.Context) error {
	if _, ok := askedOf(c.Request().Context()); ok {
		return echo.ErrForbidden
	}
	var b loginBody
	if err := bodyOf(c, &b); err != nil {
		return err
	}
	value, l, err := s.gate.enter(c.Request(), &b, s.now())
	if err != nil {
		if retryAfter(err) == 0 { // or anybody could fill the log
			s.opts.Log.Warn("dashboard: login refused", "from", addressOf(c.Request()))
		}
		return err
	}
	s.opts.Log.Info("dashboard: logged in", "user", l.account.Name, "from", l.from)
	c.SetCookie(s.sessionCookie(c.Request(), value, int(sessionTime/time.Second)))
	v := s.sessionOf(c.Request(), l)
	v.CSRF = l.csrf // Here alone: browsers show the cookie to whoever listens on another port of this host.
	return fresh(c, v)
}

func (s *Server) deleteSession(c echo.Context) error {
	s.gate.leave(c.Request())
	c.SetCookie(s.sessionCookie(c.Request(), "", -1))
	return fresh(c, s.sessionOf(c.Request(), nil))
}

func (s *Server) sessionCookie(r *http.Request, value string, seconds int) *http.Cookie {
	secure := !s.loopback
	if p, ok := proxiedOf(r.Context()); ok {
		secure = secure || p.secure
	}
	return &http.Cookie{Name: s.gate.cookieOf(r), Value: value, Path: "/", MaxAge: seconds, HttpOnly: true, Secure: secure, SameSite: http.SameSiteStrictMode}
}
