package dash

import (
	"cmp"
	"context"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/alert"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/internal/manage"
)

func (s *Server) planAlert(c echo.Context, q *alert.Destination, p *plan) error {
	p.add("Alert destination "+q.Name, "", q.Listed().To)
	p.Note = "It gets a message when a warning or a critical finding begins, and one when that ends. Every replica must reach it."
	if q.Heartbeat != "" {
		p.Note = "The leader calls it every minute. Every replica must reach it."
	}
	request := manage.Adding(*q)
	return planCommand(c, s.opts.Commands, manage.Command, request, p)
}

func (s *Server) planAlertRemoval(c echo.Context, q *byName, p *plan) error {
	p.add("Alert destination "+q.Name, "exists", "")
	p.Note = "Messages that it still lacks are dropped."
	p.Command = shellLine("strake", "alert", "remove", q.Name)
	request := manage.Request{Verb: manage.RemoveDestination, Destination: alert.Destination{Name: q.Name}}
	return planCommand(c, s.opts.Commands, manage.Command, request, p)
}

func (s *Server) planAlertTest(c echo.Context, q *byName, p *plan) error {
	p.Note = "The leader sends one message to " + printable(q.Name) + "."
	p.Command = shellLine("strake", "alert", "test", q.Name)
	request := manage.Request{Verb: manage.TestDestination, Destination: alert.Destination{Name: q.Name}}
	err := planCommand(c, s.opts.Commands, manage.Command, request, p)
	send := p.run
	p.run = func(ctx context.Context) error {
		p.Result = q.Name + " has taken the message."
		return send(ctx)
	}
	return err
}

// silenceChange is the body of POST /api/v1/cluster/alert/silence and /cluster/alert/unsilence. The latter has no time.
type silenceChange struct {
	Kind    string `json:"kind"`
	Subject string `json:"subject,omitempty"`
	ForSec  amount `json:"forSec,omitempty"`
}

func (q *silenceChange) silence() alert.Silence {
	return alert.Silence{Kind: admin.FindingKind(q.Kind), Subject: q.Subject}
}

func (s *Server) planSilence(c echo.Context, q *silenceChange, p *plan) error {
	given, err := readAmount("The time of the silence", q.ForSec, units.Seconds)
	if err != nil {
		return err
	}
	seconds := *cmp.Or(given, new(uint64(alert.DefaultSilence.Seconds())))
	lasts := time.Duration(min(seconds, 1<<32)) * time.Second
	p.add("A new silence of "+q.silence().String(), "", "for "+secondsText(seconds))
	p.Note = "Health still shows the finding, and an alert that has begun still ends."
	p.Command = shellLine("strake", "alert", "silence", q.Kind, q.Subject, "--for", lasts.String())
	request := manage.Request{Verb: manage.AddSilence, Silence: q.silence(), For: lasts}
	return planCommand(c, s.opts.Commands, manage.Command, request, p)
}

func (s *Server) planSilenceRemoval(c echo.Context, q *silenceChange, p *plan) error {
	p.add("The silence of "+q.silence().String(), "in force", "ended")
	p.Command = shellLine("strake", "alert", "unsilence", q.Kind, q.Subject)
	request := manage.Request{Verb: manage.RemoveSilence, Silence: q.silence()}
	return planCommand(c, s.opts.Commands, manage.Command, request, p)
}
