package dash

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"
	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/audit"
	"github.com/strakefs/strake/internal/admin/command"
)

// paramChange is the body of PUT /api/v1/params.
type paramChange struct {
	Path      string `json:"path"`
	Value     string `json:"value"`
	Node      string `json:"node,omitempty"` // empty: every process
	Permanent bool   `json:"permanent,omitempty"`
}

// changedView answers a change of parameters.
type changedView struct {
	Changed []changedParam `json:"changed"`
}

type changedParam struct {
	Node  string `json:"node,omitempty"`
	Path  string `json:"path"`
	Value string `json:"value"`
	Error string `json:"error,omitempty"`

	unreached bool // its process did not carry the request out
}

// eviction is the body of POST /api/v1/clients/evict.
type eviction struct {
	Target string `json:"target"` // "*": all
	Client string `json:"client"` // as the pages name it, a uuid, or an address
}

// abortion is the body of POST /api/v1/recovery/abort.
type abortion struct {
	Target string `json:"target"`
}

// lockCancel is the body of POST /api/v1/locks/cancel.
type lockCancel struct {
	Node      string `json:"node,omitempty"`
	Namespace string `json:"namespace"`
	Resource  string `json:"resource"`
}

// trail records a change as an event in the name of who sent the request, and logs the request.
func (s *Server) trail(c echo.Context, what string) audit.Trail {
	s.logChange(c, what)
	return audit.Trail{Registry: s.opts.Registry, By: whoIs(c)}
}

func (s *Server) logChange(c echo.Context, what string) {
	s.opts.Log.Info("changed on the dashboard", "by", whoIs(c), "what", what)
}

// note writes down who changed what.
func (s *Server) note(c echo.Context, subject, title string) {
	s.trail(c, subject+" "+title).Note(subject, title)
}

// setPermanent is lctl set_param -P.
func (s *Server) setPermanent(c echo.Context, name, value string) error {
	if _, err := execute(c, s.opts.Commands, command.Permanent, stats.Setting{Pattern: name, Value: value}); err != nil {
		return refusal(err)
	}
	s.logChange(c, "permanent "+name+"="+value)
	return nil
}

func (s *Server) putParams(c echo.Context) error {
	var q paramChange
	if err := bodyOf(c, &q); err != nil {
		return err
	}
	if q.Path == "" {
		return echo.NewHTTPError(http.StatusBadRequest, "path is empty")
	}
	if q.Permanent {
		if !s.hostsMGS() {
			if done, err := s.forward(c, &q); done {
				return err
			}
			return echo.NewHTTPError(http.StatusConflict, "there is no MGS here")
		}
		name := strings.ReplaceAll(q.Path, "/", ".")
		if err := s.setPermanent(c, name, q.Value); err != nil {
			return err
		}
		return fresh(c, changedView{[]changedParam{{Path: name, Value: q.Value}}})
	}
	changed, err := s.set(c, q, func(n *neighbour) bool { return q.Node == "" || q.Node == n.node })
	if err != nil {
		return err
	}
	v := changedView{changed}
	if len(v.Changed) == 0 {
		return echo.NewHTTPError(http.StatusNotFound, "nothing is called "+printable(q.Path))
	}
	return fresh(c, v)
}

// forward has the process of the MGS make a change whose body was read already.
func (s *Server) forward(c echo.Context, body any) (bool, error) {
	b, err := json.Marshal(body)
	if err != nil {
		return true, err
	}
	c.Request().Body = io.NopCloser(bytes.NewReader(b))
	return s.atHome(c)
}

// manyTimeout is how long each process has to answer when several are asked: one that hangs must not keep the answers of the others.
const manyTimeout = 10 * time.Second

// set sets what matches in the other processes that are concerned, and in this one unless q names another. If it may not ask the others, it
// returns an error and has changed nothing.
func (s *Server) set(c echo.Context, q paramChange, concerned func(*neighbour) bool) ([]changedParam, error) {
	ctx, by := c.Request().Context(), whoIs(c)
	if _, passedOn := askedOf(ctx); passedOn || q.Node != "" && q.Node == s.feed.ownName() {
		return s.setHere(c, q), nil
	}
	s.hear(c)
	others := slices.DeleteFunc(s.feed.others(s.now()), func(n *neighbour) bool { return n.gone || !concerned(n) })
	if len(others) > 0 && s.ownNodeOnly() {
		return nil, notFromHere()
	}
	var changed []changedParam
	if q.Node == "" {
		changed = s.setHere(c, q)
	}
	limit := askTimeout
	if len(others) > 1 {
		limit = manyTimeout
	}
	if len(others) > 0 { // Each logs what it changes, but its log may not be the administrator's.
		s.opts.Log.Info("change passed on by the dashboard", "by", by, "what", q.Path, "value", q.Value, "nodes", len(others), "first", others[0].node)
	}
	var requests errgroup.Group
	requests.SetLimit(16)
	answers := make([][]changedParam, len(others))
	for i, n := range others {
		requests.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			var err error
			if answers[i], err = s.setAt(ctx, paramChange{Path: q.Path, Value: q.Value, Node: n.node}, by); err != nil {
				answers[i] = []changedParam{{Node: n.node, Path: q.Path, Error: printable(err.Error()), unreached: true}}
			}
			return nil
		})
	}
	_ = requests.Wait() // Failures are in answers.
	return append(changed, slices.Concat(answers...)...), nil
}

// setHere sets what matches in this process, as lctl does.
func (s *Server) setHere(c echo.Context, q paramChange) []changedParam {
	nodes, err := s.opts.Registry.List(q.Path, false)
	if err != nil {
		return []changedParam{{Node: s.feed.ownName(), Path: q.Path, Error: err.Error()}}
	}
	var changed []changedParam
	for i := range nodes {
		n := &nodes[i]
		if !n.Shows() {
			continue
		}
		p := changedParam{Node: s.feed.ownName(), Path: n.Path}
		text, err := n.Do(q.Value)
		if err != nil {
			if inner := errors.Unwrap(err); inner != nil {
				err = inner
			}
			p.Error = printable(err.Error())
		} else {
			s.trail(c, n.Path+"="+q.Value).Set(n.Path, []string{n.Path}, q.Value)
			if p.Value = text; text == "" {
				p.Value, _ = n.Text()
			}
			p.Value = printableLines(p.Value)
		}
		changed = append(changed, p)
	}
	return changed
}

// setAt sets parameters in another process.
func (s *Server) setAt(ctx context.Context, q paramChange, by string) ([]changedParam, error) {
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	a, err := s.put(ctx, q.Node, question{Method: http.MethodPut, URL: "/api/v1/params", Body: body, By: by})
	if err != nil {
		return nil, err
	}
	if itemsOf(a.Body) > serverItems {
		return nil, errors.New("its answer is too long")
	}
	var v changedView
	switch a.Status {
	case http.StatusOK:
		err = json.Unmarshal(a.Body, &v)
	case http.StatusNotFound: // it has no such parameter
	default:
		var p problem
		if err = json.Unmarshal(a.Body, &p); err == nil {
			err = errors.New(p.Detail)
		}
	}
	return v.Changed, err
}

// command sets a parameter that does something, and tells how that went. It has worked if all concerned have answered and one has done it.
func (s *Server) command(c echo.Context, q paramChange, concerned func(*neighbour) bool) error {
	if err := s.carryOut(c, q, concerned); err != nil {
		return err
	}
	return c.NoContent(http.StatusNoContent)
}

// carryOut is command without the reply.
func (s *Server) carryOut(c echo.Context, q paramChange, concerned func(*neighbour) bool) error {
	changed, err := s.set(c, q, concerned)
	if err != nil {
		return err
	}
	done := false
	for _, p := range changed {
		if p.unreached {
			return echo.NewHTTPError(http.StatusBadGateway, fmt.Sprintf("%s may not have done it (%s). Events shows who has.", p.Node, p.Error))
		}
		done = done || p.Error == ""
	}
	switch {
	case done:
		return nil
	case len(changed) == 0:
		return echo.NewHTTPError(http.StatusNotFound, "no process has "+printable(q.Path))
	}
	return echo.NewHTTPError(http.StatusConflict, changed[0].Error)
}

// commandTarget is a command of a target, or with "*" of all. Only their servers are asked: the client that it is about may well hang.
func (s *Server) commandTarget(c echo.Context, target, name, value string) error {
	return s.command(c, paramChange{Path: "{mdt,obdfilter}." + targetPattern(target) + "." + name, Value: value}, func(n *neighbour) bool {
		return slices.ContainsFunc(n.Targets, func(t targetCard) bool { return target == "*" || t.Name == target })
	})
}

func (s *Server) evictClient(c echo.Context) error {
	var q eviction
	if err := bodyOf(c, &q); err != nil {
		return err
	}
	client := admin.WithoutPID(q.Client)
	if q.Target == "" || client == "" {
		return echo.NewHTTPError(http.StatusBadRequest, "target and client are needed")
	}
	if digits := strings.ReplaceAll(client, "-", ""); len(digits) != 32 || strings.Trim(strings.ToLower(digits), "0123456789abcdef") != "" {
		client = "nid:" + client
	}
	return s.commandTarget(c, q.Target, "evict_client", client)
}

// targetPattern is a target's name where a pattern is taken; "*" is all of them.
func targetPattern(name string) string {
	if name == "*" {
		return name
	}
	return stats.Element(name)
}

func (s *Server) abortRecovery(c echo.Context) error {
	var q abortion
	if err := bodyOf(c, &q); err != nil {
		return err
	}
	if q.Target == "" {
		return echo.NewHTTPError(http.StatusBadRequest, "target is needed")
	}
	return s.commandTarget(c, q.Target, "abort_recovery", "1")
}

func (s *Server) cancelLocks(c echo.Context) error {
	var q lockCancel
	if err := bodyOf(c, &q); err != nil {
		return err
	}
	if q.Namespace == "" || q.Resource == "" {
		return echo.NewHTTPError(http.StatusBadRequest, "namespace and resource are needed")
	}
	return s.command(c, paramChange{Node: q.Node, Path: "ldlm.namespaces." + stats.Element(q.Namespace) + ".recall", Value: q.Resource}, func(n *neighbour) bool {
		return (q.Node == "" || q.Node == n.node) && slices.ContainsFunc(n.Namespaces, func(ns map[string]any) bool { return ns["namespace"] == q.Namespace })
	})
}

// put puts a question to a process and returns its answer as it is.
func (s *Server) put(ctx context.Context, node string, q question) (reply, error) {
	packed, err := pack(q)
	if err != nil {
		return reply{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answer, err := s.opts.Link.Ask(ctx, node, packed)
	if err != nil {
		return reply{}, fmt.Errorf("no answer: %w", err)
	}
	var a reply
	if err := unpack(answer, &a); err != nil {
		return reply{}, status.Errorf(status.Protocol, "not understood: %v", err)
	}
	if a.Status < 200 || a.Status > 599 {
		return reply{}, status.Errorf(status.Protocol, "not understood: status %d", a.Status)
	}
	return a, nil
}
