package dash

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"runtime/debug"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/status"
)

// Bounds of questions between dashboards.
const (
	askTimeout = 40 * time.Second
	// maxAnswer is what an answer may take packed: it travels in one frame.
	maxAnswer = 240 << 10
	maxBody   = 64 << 10
)

// question is a request that another dashboard was asked.
type question struct {
	Method string          `json:"method"`
	URL    string          `json:"url"`
	Body   json.RawMessage `json:"body,omitempty"`
	By     string          `json:"by,omitempty"` // who makes a change
}

// reply is what it answered.
type reply struct {
	Status int             `json:"status"`
	Type   string          `json:"type"`
	Body   json.RawMessage `json:"body,omitempty"`
}

// asked is in the context of a request that came by way of the MGS.
type asked struct {
	trusted bool // the MGS's own dashboard has asked
	by      string
}

type askedKey struct{}

// askedOf says whether a request came by way of the MGS, and how.
func askedOf(ctx context.Context) (asked, bool) {
	a, ok := ctx.Value(askedKey{}).(asked)
	return a, ok
}

// Answer answers a question of another dashboard, which came by way of the MGS. trusted is the MGS's word that its own process asks: only then
// something is changed or measured. It is safe for concurrent use and may be called before Start.
func (s *Server) Answer(ctx context.Context, packed []byte, trusted bool) (_ []byte, err error) {
	defer func() { // net/http does the same for a browser's request. A fault in a page must not end a server.
		if fault := recover(); fault != nil {
			s.opts.Log.Error("dashboard request failed", "panic", fault, "stack", string(debug.Stack()))
			err = errors.New("dash: the request has failed; the log of that process says why")
		}
	}()
	var q question
	if err := unpack(packed, &q); err != nil {
		return nil, fmt.Errorf("dash: a question: %w", err)
	}
	ctx = context.WithValue(ctx, askedKey{}, asked{trusted, q.By})
	req, err := http.NewRequestWithContext(ctx, q.Method, q.URL, bytes.NewReader(q.Body))
	if err != nil {
		return nil, fmt.Errorf("dash: a question: %w", err)
	}
	req.Header.Set("Content-Type", "application/json")
	w := &paper{header: http.Header{}, status: http.StatusOK}
	s.echo.ServeHTTP(w, req)
	r := reply{Status: w.status, Type: w.header.Get("Content-Type"), Body: w.body.Bytes()}
	if !json.Valid(r.Body) {
		r.Body = nil
	}
	b, err := pack(r)
	if err == nil && len(b) > maxAnswer {
		p := problem{Type: "about:blank", Title: "Too much", Status: http.StatusBadGateway, Detail: "The answer is too long to be passed on. Ask for less."}
		if r.Body, err = json.Marshal(p); err == nil {
			r.Status, r.Type = p.Status, problemType
			b, err = pack(r)
		}
	}
	return b, err
}

// paper takes an answer down.
type paper struct {
	header http.Header
	status int
	body   bytes.Buffer
}

// Header implements http.ResponseWriter.
func (p *paper) Header() http.Header { return p.header }

// WriteHeader implements http.ResponseWriter.
func (p *paper) WriteHeader(status int) { p.status = status }

// Write implements http.ResponseWriter.
func (p *paper) Write(b []byte) (int, error) { return p.body.Write(b) }

// elsewhere answers a request for another process: the one that the parameter node names. It reports false when that is this one, or when
// the request has come from another dashboard already.
func (s *Server) elsewhere(c echo.Context) (bool, error) {
	node := c.QueryParam("node")
	if node == "" || node == s.feed.ownName() {
		return false, nil
	}
	if _, ok := askedOf(c.Request().Context()); ok {
		return false, nil
	}
	return true, s.askNode(c, node)
}

// atHome passes a request on to the process that has the MGS and the metadata target, and reports false when that is this one, or nobody.
func (s *Server) atHome(c echo.Context) (bool, error) {
	if _, ok := askedOf(c.Request().Context()); ok || s.opts.Link == nil {
		return false, nil
	}
	if self, ok := s.opts.Self(); !ok || self.Home {
		return false, nil
	} else if self.follows() {
		return true, s.askNode(c, Leader)
	}
	s.feed.cluster.gather(c.Request().Context(), s.opts.Interval, true)
	home := s.feed.cluster.home()
	if err := s.feed.cluster.forbidden(); err != nil {
		return true, refusal(err)
	}
	if home == "" {
		return true, echo.NewHTTPError(http.StatusBadGateway, "the process of the metadata target has not reported")
	}
	return true, s.askNode(c, home)
}

// askNode has another dashboard answer a request, and sends its answer.
func (s *Server) askNode(c echo.Context, node string) error {
	if s.opts.Link == nil {
		return echo.NewHTTPError(http.StatusNotFound, "no other process is known here")
	}
	r := c.Request()
	q := question{Method: r.Method, URL: (&url.URL{Path: r.URL.Path, RawQuery: r.URL.RawQuery}).String(), By: whoIs(c) + " by way of " + s.feed.ownName()}
	if r.Body != nil && r.Method != http.MethodGet && r.Method != http.MethodHead {
		body, err := io.ReadAll(io.LimitReader(r.Body, maxBody))
		if err != nil || len(body) > 0 && !json.Valid(body) {
			return echo.NewHTTPError(http.StatusBadRequest, "the body is no JSON")
		}
		q.Body = body
	}
	a, err := s.put(r.Context(), node, q)
	if status.Of(err) == status.Perm {
		return refusal(err)
	}
	if err != nil {
		return echo.NewHTTPError(http.StatusBadGateway, fmt.Sprintf("%s: %v", printable(node), err))
	}
	if a.Type != problemType {
		a.Type = echo.MIMEApplicationJSON
	}
	c.Response().Header().Set("Cache-Control", "no-store")
	if len(a.Body) == 0 {
		return c.NoContent(a.Status)
	}
	return c.Blob(a.Status, a.Type, a.Body)
}
