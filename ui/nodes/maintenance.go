package nodes

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/ui/internal/manage"
)

const (
	hostHelp = `

HOST is a host name, which stands for all servers on that machine, or a node name, which stands for one process. Run the command on the host
of the MDS, or of any of its replicas.`

	checkLong = `check exits with status 0 if HOST can be stopped now: every file stays usable, the MDT's replicas keep their majority and have one
that can lead, and no other host is in maintenance. Otherwise it says why not, and exits with status 1. It changes nothing, and reserves
nothing: before you stop a host, use enter.`

	enterLong = `enter puts HOST into maintenance if check allows it, and otherwise changes nothing. The lead moves to another replica, new files avoid
the host, its copies are not rebuilt elsewhere, and its being down is no alert. One host at a time can be in maintenance.

Maintenance ends with leave, or by itself after --for. To renew it, enter again. From another host or account that needs --force.`

	leaveLong = `leave ends the maintenance of HOST. With --wait it first waits until the host's targets are up, its replica has caught up, and all copies
are in sync. A host that has only been told to reboot still looks so: --restarted also waits until each of its servers has started anew.`
)

// askAgain is the pause between two questions of --wait.
const askAgain = time.Second

// maintainer is one run of strake maintenance.
type maintainer struct {
	home         *home
	request      maintenance.Order
	wait, asJSON bool
}

// NewMaintenanceCommand returns strake maintenance.
func NewMaintenanceCommand() *cobra.Command {
	m := &maintainer{home: new(home)}
	verb := func(use, short, long string, run func(*cobra.Command) error) *cobra.Command {
		c := &cobra.Command{Use: use, Short: short, Long: long + hostHelp, Args: oneArg, RunE: func(c *cobra.Command, args []string) error {
			m.request.Host = args[0]
			return run(c)
		}}
		c.Flags().BoolVar(&m.asJSON, "json", false, "print the result as JSON")
		return c
	}
	check := verb("check HOST", "say whether a host can be stopped now", checkLong, m.check)
	enter := verb("enter HOST", "prepare a host to be stopped", enterLong, m.enter)
	enter.Flags().BoolVar(&m.wait, "wait", false, "wait until the host can be stopped")
	enter.Flags().Var(units.NewDurationFlag(&m.request.For, maintenance.DefaultDuration), "for", "how long maintenance lasts at most")
	enter.Flags().BoolVar(&m.request.Force, "force", false, "enter although applications will wait while the host is down")
	leave := verb("leave HOST", "take a host back into service", leaveLong, m.leave)
	leave.Flags().BoolVar(&m.wait, "wait", false, "wait until the host is back and all copies are in sync")
	leave.Flags().BoolVar(&m.request.Restarted, "restarted", false, "as --wait, and wait until its servers have been restarted since enter")
	show := &cobra.Command{Use: "status", Short: "show which host is in maintenance", Args: cobra.NoArgs, RunE: m.status}
	show.Flags().BoolVar(&m.asJSON, "json", false, "print the result as JSON")
	return group("maintenance", "stop and restart hosts without stopping jobs", m.home, check, enter, leave, show)
}

func (m *maintainer) status(c *cobra.Command, _ []string) error {
	v, err := m.ask(c, maintenance.Status)
	if err != nil {
		return err
	}
	if v.Window == nil {
		return m.report(c, &v, "no host is in maintenance")
	}
	return m.report(c, &v, v.Window.String())
}

func (m *maintainer) check(c *cobra.Command) error {
	v, err := m.ask(c, maintenance.Check)
	if err != nil {
		return err
	}
	return m.report(c, &v, v.Host.String()+" can be stopped now")
}

func (m *maintainer) enter(c *cobra.Command) error {
	if m.request.For < time.Second || m.request.For > maintenance.MaxDuration {
		return usage{fmt.Errorf("--for: %v; want from a second to seven days", m.request.For)}
	}
	v, err := m.ask(c, maintenance.Enter)
	if err != nil {
		return err
	}
	if len(v.Obstacles) > 0 {
		return m.report(c, &v, "")
	}
	return m.report(c, &v, fmt.Sprintf("%v is in maintenance until %s, and can be stopped", v.Host, v.Window.Until.UTC().Format(time.RFC3339)))
}

func (m *maintainer) leave(c *cobra.Command) error {
	said := " is in service"
	m.wait = m.wait || m.request.Restarted
	if m.wait {
		if _, err := m.ask(c, maintenance.Returned); err != nil {
			return err
		}
		said += ", and its copies are in sync"
	}
	v, err := m.ask(c, maintenance.Leave)
	if err != nil {
		return err
	}
	m.wait = false
	if left, err := m.ask(c, maintenance.Status); err == nil && left.Window != nil { // The host has left, whether or not this can be told.
		fmt.Fprintln(c.ErrOrStderr(), "warning:", phrase.Printable(left.Window.String()))
	}
	return m.report(c, &v, v.Host.String()+said)
}

// ask sends the request with a verb. With --wait it asks until there is no obstacle, and tells each new one. A change of leader is one.
func (m *maintainer) ask(c *cobra.Command, verb maintenance.Verb) (maintenance.Verdict, error) {
	m.request.Verb = verb
	for printed := ""; ; {
		r, err := m.home.manage(c.Context(), manage.Request{Verb: manage.Maintain, Maintenance: m.request})
		obstacles := r.Verdict.Obstacles
		if status.Of(err) == status.Again {
			obstacles = []string{err.Error()}
		}
		if !m.wait || len(obstacles) == 0 {
			return r.Verdict, err
		}
		text := phrase.Printable(strings.Join(obstacles, "; "))
		if withoutCounts := strings.Join(strings.FieldsFunc(text, unicode.IsDigit), ""); withoutCounts != printed {
			printed = withoutCounts
			fmt.Fprintln(c.ErrOrStderr(), "waiting:", text)
		}
		select {
		case <-time.After(askAgain):
		case <-c.Context().Done():
			return r.Verdict, c.Context().Err()
		}
	}
}

// report prints a yes, or returns the obstacles as the error.
func (m *maintainer) report(c *cobra.Command, v *maintenance.Verdict, yes string) (err error) {
	if m.asJSON {
		err = json.NewEncoder(c.OutOrStdout()).Encode(v)
	} else if len(v.Obstacles) == 0 {
		_, err = fmt.Fprintln(c.OutOrStdout(), phrase.Printable(yes))
	}
	if len(v.Obstacles) > 0 {
		return errors.New(phrase.Printable(v.Host.String() + " cannot be stopped now: " + strings.Join(v.Obstacles, "; ")))
	}
	return err
}
