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
	"github.com/strakefs/strake/internal/admin"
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

// submit gives a job of this process a command, and records who has.
func (s *Server) submit(c echo.Context, job admin.Job, command admin.Command) error {
	err := s.opts.AdminJobs.Submit(job, command)
	if errors.Is(err, admin.ErrNoJob) {
		return echo.NewHTTPError(http.StatusNotFound, "no process has "+printable(job.Param()))
	}
	if err != nil {
		return echo.NewHTTPError(http.StatusConflict, printable(err.Error()))
	}
	param, value := job.Param(), command.String()
	s.trail(c, param+"="+value).Set(param, []string{param}, value)
	return nil
}

// jobPatience is how long a request waits for a command that goes on without it.
const jobPatience = 5 * time.Second

// await waits for a job's command, and returns its error. If the command takes long, the plan's result says so.
func (s *Server) await(ctx context.Context, job admin.Job, p *plan) error {
	ctx, cancel := context.WithTimeout(ctx, jobPatience)
	defer cancel()
	switch last := s.opts.AdminJobs.Wait(ctx, job); last.State {
	case admin.Idle:
		return errors.New("it was cut short, as by a change of the MDT's leader: try again")
	case admin.Failed:
		return errors.New(printable(last.Err.Error())) // Without its kind: the request was valid, and the reply is 409.
	case admin.Running:
		p.Result = "It goes on in the background. The Cluster page shows how it ends."
	}
	return nil
}

// jobFields is a job's status under the keys of its parameter.
func (s *Server) jobFields(job admin.Job) map[string]string {
	values := map[string]string{}
	for _, f := range s.opts.AdminJobs.Status(job).Fields() {
		values[f.Key] = printable(f.Value)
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
