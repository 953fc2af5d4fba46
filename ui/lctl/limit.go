package lctl

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin/limit"
	"github.com/strakefs/strake/ui/internal/owners"
	"github.com/strakefs/strake/ui/param"
)

func newLimitAdd(h *host) *cobra.Command {
	var ops, bandwidth string
	c := &cobra.Command{
		Use:   "limit_add NAME --uid USER | --gid GROUP | --jobid PATTERN | --nodemap NODEMAP [--ops N] [--bandwidth SIZE]",
		Short: "cap the requests and the bandwidth of a user, group, job or nodemap",
		Long: `limit_add is run on the node of the MGS, which keeps the limits. A limit holds at once, at each target by itself, for all requests that it
selects together: a file on four OSTs gets four times the bandwidth. Requests above a limit wait, and do not fail. Where several limits
select a request, all apply.

--ops counts metadata requests at the MDT, and reads and writes at an OST. --bandwidth counts the bytes that an OST reads and writes, and
so not those that small files keep on the MDT. --jobid needs jobid_var, and takes the wildcards *, ? and [a-z].

When another mount needs a file, its cached writes go out at once, and the job then waits for up to 30 s to make up for them. A create or
removal that waits for --ops keeps its directory locked in the kernel, so other users of that directory on the same mount wait with it.`,
		Example: "  lctl limit_add backup --uid 1000 --bandwidth 100M\n  lctl limit_add scans --jobid 'find.*' --ops 500",
	}
	flags := c.Flags()
	flags.String(string(limit.UID), "", "select a `user`, by name or number")
	flags.String(string(limit.GID), "", "select a primary `group`, by name or number")
	flags.String(string(limit.JobID), "", "select the jobs that match a `pattern`")
	flags.String(string(limit.Nodemap), "", "select the clients of a `nodemap`")
	flags.StringVar(&ops, "ops", "", "at most `N` requests a second at each target")
	flags.StringVar(&bandwidth, "bandwidth", "", "at most `size` bytes a second at each OST, from 1M")
	c.RunE = run(h, func(s *session, args []string) error {
		var selectors []limit.Rule
		for _, kind := range []limit.Kind{limit.UID, limit.GID, limit.JobID, limit.Nodemap} {
			if f := flags.Lookup(string(kind)); f.Changed {
				selectors = append(selectors, limit.Rule{Kind: kind, Match: f.Value.String()})
			}
		}
		if len(args) != 1 || len(selectors) != 1 {
			return usagef("give one name and one of --uid, --gid, --jobid and --nodemap; see lctl limit_add --help")
		}
		rule := selectors[0]
		rule.Name = args[0]
		if err := rule.SetRates(ops, bandwidth); err != nil {
			return usagef("%v", err)
		}
		return s.addLimit(c.Context(), rule)
	})
	return c
}

func (s *session) addLimit(ctx context.Context, rule limit.Rule) error {
	if err := owners.Resolve(ctx, &rule); err != nil {
		return usagef("%v", err)
	}
	if err := rule.Check(); err != nil {
		return usagef("%v", err)
	}
	mgs, settings, err := s.permanentSettings()
	if err != nil {
		return err
	}
	for _, have := range limit.Rules(settings) {
		if have.Name == rule.Name && have != rule {
			return status.Errorf(status.Exist, "limit %s exists (%v): remove it with lctl limit_del, or choose another name", have.Name, have)
		}
	}
	setting := rule.Setting()
	if err := mgs.SetPermanent(setting.Pattern, setting.Value); err != nil {
		return err
	}
	s.printf("Limit %s added: %s at each target\n", rule.Name, printable(rule.String()))
	namesJobs := slices.ContainsFunc(settings, func(one stats.Setting) bool { return one.Pattern == "jobid_var" && one.Value != "disable" })
	if rule.Kind == limit.JobID && !namesJobs {
		s.say("note: it selects only clients that name their jobs: lctl set_param -P jobid_var=procname_uid")
	}
	return nil
}

func newLimitDel(h *host) *cobra.Command {
	return &cobra.Command{
		Use:     "limit_del NAME",
		Short:   "remove a limit",
		Long:    "limit_del is run on the node of the MGS. Requests that wait for the limit go on at once.",
		Example: "  lctl limit_del backup",
		RunE: run(h, func(s *session, args []string) error {
			if len(args) != 1 {
				return usagef("name one limit; lctl limit_list shows them")
			}
			mgs, settings, err := s.permanentSettings()
			if err != nil {
				return err
			}
			name := limit.Prefix + args[0]
			if !slices.ContainsFunc(settings, func(one stats.Setting) bool { return one.Pattern == name }) {
				return status.Errorf(status.NotExist, "there is no limit %q; lctl limit_list shows them", args[0])
			}
			if err := mgs.SetPermanent(name, ""); err != nil {
				return err
			}
			s.printf("Limit %s removed\n", printable(args[0]))
			return nil
		}),
	}
}

func newLimitList(h *host) *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:     "limit_list [--json]",
		Short:   "list the limits",
		Long:    "limit_list is run on the node of the MGS. The operation limit_wait in job_stats shows which jobs wait for a limit.",
		Example: "  lctl limit_list --json",
		RunE: run(h, func(s *session, args []string) error {
			if len(args) != 0 {
				return usagef("limit_list takes no arguments, and %q is one", args[0])
			}
			_, settings, err := s.permanentSettings()
			if err != nil {
				return err
			}
			rules := limit.Rules(settings)
			if asJSON {
				text, err := json.Marshal(rules)
				s.printf("%s\n", text)
				return err
			}
			for _, r := range rules {
				s.printf("%-16s %s\n", r.Name, printable(r.String()))
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print a JSON array, with bandwidth in bytes a second")
	return c
}

// permanentSettings returns the process of the MGS, and the permanent parameters in order of name.
func (s *session) permanentSettings() (*param.Process, []stats.Setting, error) {
	mgs, err := s.mgs()
	if err != nil {
		return nil, nil, err
	}
	nodes, err := mgs.Get(limit.StoredPath, false)
	if err != nil {
		return nil, nil, err
	}
	if len(nodes) != 1 {
		return nil, nil, status.Errorf(status.NoDevice, "the MGS is not in service: try again, or see lctl health")
	}
	return mgs, limit.SettingsOf(nodes[0].Text), nodes[0].Err
}
