package nodes

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/alert"
	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/internal/manage"
)

const silenceLong = `silence keeps findings from beginning alerts for a time. Health still shows them, and an alert that has begun still ends.
A finding that outlasts its silence is announced then.

KIND is named in each alert, and by strake status --json. SUBJECT is a target, or whole words of a finding's subject, such as the name
of a host. Without it, all findings of the kind are silenced.`

var looksLikeTime = regexp.MustCompile(`^([0-9]+[smhdw])+$`)

func kindAndSubject(c *cobra.Command, args []string) error {
	return oneArg(c, args[:min(len(args), 1)])
}

func silenceOf(args []string) alert.Silence {
	return alert.Silence{Kind: admin.FindingKind(args[0]), Subject: strings.Join(args[1:], " ")}
}

func newSilence(h *home) *cobra.Command {
	q := manage.Request{Verb: manage.AddSilence}
	c := &cobra.Command{
		Use: "silence KIND [SUBJECT]", Short: "mute a finding for a time", Long: silenceLong, Args: kindAndSubject,
		Example: "  strake alert silence target-space strake-OST0003 --for 3d",
		RunE: func(c *cobra.Command, args []string) error {
			if last := args[len(args)-1]; looksLikeTime.MatchString(last) && !c.Flags().Changed("for") {
				return fmt.Errorf("%s looks like a time, not a subject: write --for %[1]s", last)
			}
			q.Silence = silenceOf(args)
			r, err := h.manage(c.Context(), q)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s is silenced for %s; that selects %s now\n",
				q.Silence, phrase.Age(q.For.Milliseconds()), phrase.Count(r.Silenced, "finding", "findings"))
			return err
		},
	}
	c.Flags().Var(units.NewDurationFlag(&q.For, alert.DefaultSilence), "for", "how long the silence lasts")
	return c
}

func newSilences(h *home) *cobra.Command {
	fetch := func(c *cobra.Command) ([]alert.Silence, error) {
		r, err := h.manage(c.Context(), manage.Request{Verb: manage.List})
		return r.Silences, err
	}
	c := listCommand("show the silences", "KIND\tSUBJECT\tUNTIL\tBY", fetch, func(s alert.Silence) []string {
		return []string{string(s.Kind), cmp.Or(s.Subject, "any"), s.Until.Format(time.RFC3339), s.By}
	})
	c.Use = "silences"
	return c
}

func newUnsilence(h *home) *cobra.Command {
	return &cobra.Command{
		Use: "unsilence KIND [SUBJECT]", Short: "end a silence", Args: kindAndSubject,
		RunE: func(c *cobra.Command, args []string) error {
			q := manage.Request{Verb: manage.RemoveSilence, Silence: silenceOf(args)}
			if _, err := h.manage(c.Context(), q); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "%s is no longer silenced\n", q.Silence)
			return err
		},
	}
}
