package dash

import (
	"context"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/ui/internal/manage"
)

// dispatcher returns Commands, or else one that is made of the function fields.
func (o *Options) dispatcher() *command.Dispatcher {
	if o.Commands != nil {
		return o.Commands
	}
	funcs := manage.Funcs{Permanent: o.Permanent, Group: o.ChangeGroup, Manage: o.Manage, Snapshots: o.Snapshots}
	if o.Admin != nil {
		funcs.Authority = o.Admin.Obey
		funcs.Pool = o.Admin.ChangePool
	}
	return funcs.Dispatcher(o.Registry)
}

// hostsMGS reports whether this process is one that administers the file system.
func (s *Server) hostsMGS() bool { return command.Permanent.IsOffered(s.opts.Commands) }

// accessKey holds, in a request's context, the access for which the gate has admitted it.
const accessKey = "access"

// userOf returns who has sent a request. On a route that is open to viewers, nobody counts as an administrator.
func userOf(c echo.Context) command.User {
	return command.User{Name: whoIs(c), IsAdmin: c.Get(accessKey) == forAdmins}
}

// execute runs a command in the name of who has sent a request.
func execute[Q, R any](c echo.Context, d *command.Dispatcher, spec command.Spec[Q, R], q Q) (R, error) {
	return spec.Do(c.Request().Context(), d, userOf(c), q)
}

// planCommand has a command previewed now, and executed when the plan runs.
func planCommand[Q, R any](c echo.Context, d *command.Dispatcher, spec command.Spec[Q, R], q Q, p *plan) error {
	p.run = func(context.Context) error {
		_, err := execute(c, d, spec, q)
		return err
	}
	_, err := spec.Check(c.Request().Context(), d, userOf(c), q)
	return err
}
