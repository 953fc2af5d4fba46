package nodes

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/admin/alert"
	"github.com/strakefs/strake/ui/internal/manage"
	"github.com/strakefs/strake/ui/terminal"
)

const alertAddLong = `add makes a destination for alerts. It gets one message when a warning or a critical finding of strake status has lasted 15 seconds, and
one when that has ended. Run it on the host of the MDS, or of any of its replicas. Each of them must be able to reach the destination.

A webhook gets JSON by POST, in the --format of its service. A heartbeat gets no messages, but a GET every minute: its service tells you
when those stop, as they do when the whole cluster is down. Give - for a URL with a secret: it is then asked for, or read from the input
when that is no terminal. So is the password of --smtp-user, or with --oauth-url the client's secret.`

func newAlertAdd(h *home) *cobra.Command {
	var d alert.Destination
	c := &cobra.Command{
		Use:   "add NAME --webhook URL | --mail ADDRESS --smtp HOST:PORT | --heartbeat URL",
		Short: "send alerts to a webhook or a mailbox, or call a dead man's switch", Long: alertAddLong, Args: oneArg,
		Example: "  strake alert add ops --mail ops@example.org --smtp localhost:25\n  strake alert add chat --format slack --webhook - < url",
		RunE: func(c *cobra.Command, args []string) (err error) {
			d.Name = args[0]
			if d.Webhook == "-" {
				d.Webhook, err = terminal.AskSecret(c.InOrStdin(), c.ErrOrStderr(), "URL: ")
			} else if d.Heartbeat == "-" {
				d.Heartbeat, err = terminal.AskSecret(c.InOrStdin(), c.ErrOrStderr(), "URL: ")
			} else if d.OAuthURL != "" {
				d.Password, err = terminal.AskSecret(c.InOrStdin(), c.ErrOrStderr(), "Secret of the OAuth client: ")
			} else if d.User != "" {
				d.Password, err = terminal.AskSecret(c.InOrStdin(), c.ErrOrStderr(), "Password at the SMTP server: ")
			}
			if err != nil {
				return err
			}
			if err := d.Check(); err != nil {
				return usage{err}
			}
			if _, err := h.manage(c.Context(), manage.Adding(d)); err != nil {
				return err
			}
			what := "alerts"
			if d.Heartbeat != "" {
				what = "heartbeats"
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s go to %s; try it with: strake alert test %s\n", what, d.Listed().To, d.Name)
			return err
		},
	}
	f := c.Flags()
	f.StringVar(&d.Webhook, "webhook", "", "the `URL` that gets a POST for each message")
	f.StringVar(&d.Mail, "mail", "", "the `address` that gets a mail for each message")
	f.StringVar(&d.SMTP, "smtp", "", "the SMTP server, as `HOST:PORT`")
	f.StringVar(&d.From, "from", "", "the sender's `address` (default: that of --mail)")
	f.StringVar(&d.User, "smtp-user", "", "the `name` with which to log in at the SMTP server, over TLS")
	f.StringVar(&d.Format, "format", "", "the `body` that the webhook gets: strake (default), single, slack, teams, discord, google-chat or alertmanager")
	f.StringVar(&d.Heartbeat, "heartbeat", "", "the `URL` of a dead man's switch, which gets a GET every minute")
	f.StringVar(&d.TLS, "smtp-tls", "", "the TLS `policy`: auto (default), starttls or tls (required, with a valid certificate), or none")
	f.StringVar(&d.Auth, "smtp-auth", "", "the login's `mechanism`: plain, login, cram-md5, scram-sha-1 or scram-sha-256 (default: one that is offered)")
	f.StringVar(&d.HELO, "smtp-helo", "", "the `name` in EHLO (default: the host's if it has a domain, else its address)")
	f.StringVar(&d.OAuthURL, "oauth-url", "", "log in by XOAUTH2, with a token from this `URL`")
	f.StringVar(&d.OAuthClient, "oauth-client", "", "the OAuth client's `ID`")
	f.StringVar(&d.OAuthScope, "oauth-scope", "", "the `scope` of the token")
	return c
}

// NewAlertCommand returns strake alert.
func NewAlertCommand() *cobra.Command {
	h := new(home)
	fetch := func(c *cobra.Command) ([]alert.Listed, error) {
		r, err := h.manage(c.Context(), manage.Request{Verb: manage.List})
		return r.Destinations, err
	}
	list := listCommand("show the destinations, and what they still lack", "NAME\tKIND\tTO\tWAITING\tPROBLEM", fetch, func(d alert.Listed) []string {
		return []string{d.Name, d.Kind, d.To, strconv.Itoa(d.Waiting), problemOf(&d)}
	})
	test := &cobra.Command{
		Use: "test [NAME]", Short: "send a test message from this host, to one destination or to all",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return oneArg(c, args)
		},
		RunE: func(c *cobra.Command, names []string) error {
			if len(names) > 0 {
				return h.testDestination(c, names[0])
			}
			all, err := fetch(c)
			if err == nil && len(all) == 0 {
				return errors.New("there is no destination: see strake alert add --help")
			}
			if err != nil {
				return err
			}
			for _, d := range all {
				names = append(names, d.Name)
			}
			return eachDestination(names, func(name string) error { return h.testDestination(c, name) })
		},
	}
	remove := &cobra.Command{
		Use: "remove NAME", Short: "send no more alerts to a destination", Args: oneArg,
		RunE: func(c *cobra.Command, args []string) error {
			q := manage.Request{Verb: manage.RemoveDestination, Destination: alert.Destination{Name: args[0]}}
			if _, err := h.manage(c.Context(), q); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "%s gets no more alerts\n", args[0])
			return err
		},
	}
	return group("alert", "be told by webhook or mail when something is wrong", h,
		newAlertAdd(h), list, test, remove, newSilence(h), newSilences(h), newUnsilence(h))
}

func problemOf(d *alert.Listed) string {
	if d.Problem != "" || len(d.Refusals) == 0 {
		return d.Problem
	}
	last := d.Refusals[len(d.Refusals)-1]
	return fmt.Sprintf("%d set aside, the last at %s: %s", len(d.Refusals), last.At.Format(time.RFC3339), last.Reason)
}

func (h *home) testDestination(c *cobra.Command, name string) error {
	r, err := h.manage(c.Context(), manage.Request{Verb: manage.TestDestination, Destination: alert.Destination{Name: name}})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.OutOrStdout(), "%s has taken a test from %s\n", name, r.Node)
	return err
}

// eachDestination tries all names. Its error has the failures on one line.
func eachDestination(names []string, try func(name string) error) (failed error) {
	for _, name := range names {
		err := try(name)
		if failed == nil {
			failed = err
		} else if err != nil {
			failed = fmt.Errorf("%w; %w", failed, err)
		}
	}
	return failed
}
