package dash

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/status"
)

// planView is what a change would do, or has done.
type planView struct {
	Changes []difference `json:"changes"`
	Note    string       `json:"note,omitempty"`
	// Command does the same on a terminal.
	Command string `json:"command,omitempty"`
	// Result and Paste are there only once it is done. Paste is a command for another host, and may hold a token.
	Result string `json:"result,omitempty"`
	Paste  string `json:"paste,omitempty"`
}

// difference is one value before and after a change, in words.
type difference struct {
	What string `json:"what"`
	Old  string `json:"old"`
	New  string `json:"new"`
}

// plan is a change that has been checked. Making one changes nothing; run does, and may add to the view.
type plan struct {
	planView
	run func(ctx context.Context) error
	// silent says that the reply to the change itself has no body.
	silent bool
}

func (p *plan) add(what, before, after string) {
	p.Changes = append(p.Changes, difference{printable(what), printable(cmp.Or(before, "none")), printable(cmp.Or(after, "none"))})
}

func invalid(format string, args ...any) error { return status.Errorf(status.Invalid, format, args...) }

// atLeader has the process that serves the MDT handle a request. The gate there refuses it unless it comes from an MDS's dashboard.
func (s *Server) atLeader(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c echo.Context) error {
		if s.ownNodeOnly() {
			return notFromHere()
		}
		if done, err := s.atHome(c); done {
			return err
		}
		if s.opts.Admin == nil || !s.feed.self().Home {
			return echo.NewHTTPError(http.StatusConflict, "the MDT is not in service here; try again")
		}
		return refusal(next(c))
	}
}

// changeRoute makes the route of a change whose body is a T, made where at says. With ?preview it replies with the plan and changes nothing.
func changeRoute[T any](at echo.MiddlewareFunc, method, path, does string, prepare func(echo.Context, *T, *plan) error) route {
	handle := func(c echo.Context) error {
		q, p := new(T), &plan{planView: planView{Changes: []difference{}}}
		if err := bodyOf(c, q); err != nil {
			return err
		}
		if err := prepare(c, q, p); err != nil {
			return err
		}
		if !c.QueryParams().Has("preview") {
			if err := p.run(c.Request().Context()); err != nil {
				return err
			}
			if p.silent {
				return c.NoContent(http.StatusNoContent)
			}
		}
		return fresh(c, p.planView)
	}
	return route{method, path, forAdmins, at(handle), does, []string{"preview"}, *new(T), planView{}}
}

// order sets a parameter of this process, as lctl does to give a server an order.
func (s *Server) order(c echo.Context, path, value string) error {
	return s.carryOut(c, paramChange{Path: path, Value: value}, func(*neighbour) bool { return false })
}

// taskPatience is how long a request waits for work that goes on without it.
const taskPatience = 5 * time.Second

// await waits for the task behind a parameter, and returns its error. If the task takes long, the plan's result says so.
func (s *Server) await(ctx context.Context, path string, p *plan) error {
	ctx, cancel := context.WithTimeout(ctx, taskPatience)
	defer cancel()
	for {
		switch task := s.task(path); {
		case task["state"] == "complete":
			return nil
		case task["state"] != "running":
			return errors.New(cmp.Or(task["error"], "it was cut short, as by a change of the MDT's leader: try again"))
		case pause(ctx, 20*time.Millisecond) != nil:
			p.Result = "It goes on in the background. The Cluster page shows how it ends."
			return nil
		}
	}
}

// task reads a parameter that has lines of "key: value".
func (s *Server) task(path string) map[string]string {
	values := map[string]string{}
	for line := range strings.Lines(textAt(s.opts.Registry, path)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		values[key] = printable(value)
	}
	return values
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// shellLine joins words so that a shell takes each as it is.
func shellLine(words ...string) string {
	quoted := slices.Clone(words)
	for i, w := range words {
		if !plainWord.MatchString(w) {
			quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}
