package lctl

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/disks"
	"github.com/strakefs/strake/ui/param"
)

// swapTime bounds the wait for a target, which may look over its objects first.
const swapTime = time.Hour

// hostedTarget is a line of the parameter process.targets.
type hostedTarget struct {
	process   *param.Process
	name, dir string
	online    bool
}

func newTargetStop(h *host) *cobra.Command {
	return &cobra.Command{
		Use: "target_stop TARGET", Short: "stop one target of this host, so that its disk can be unmounted",
		Long: `target_stop commits and closes an OST of this host, or its MDT or replica. The server's other targets and its mounts go on. Calls that
need the target use another copy, or wait. TARGET is a name or a data directory. The target stays offline until target_start, or until
the server is restarted.`,
		Example: "  lctl target_stop strake-OST0001",
		RunE: run(h, func(s *session, args []string) error {
			if len(args) != 1 {
				return usagef("one target is needed; see lctl target_stop --help")
			}
			t, err := s.hosted(args[0])
			if err != nil {
				return err
			}
			return s.swap(t, "process.target_stop", t.name)
		}),
	}
}

func newTargetStart(h *host) *cobra.Command {
	var replace bool
	c := &cobra.Command{
		Use: "target_start DIR [--replace]", Short: "start a target that is stopped or has failed, or a new one in its place",
		Long: `target_start starts the target in DIR, which is one of the --data directories of a running server of this host. An empty directory is
refused, since its disk may not be mounted. With --replace it is formatted: an OST gets a new index, and a replica copies the others'
database. Existing data is never erased.`,
		Example: "  lctl target_start /srv/disk1/ost\n  lctl target_start /srv/disk1/ost --replace",
		RunE: run(h, func(s *session, args []string) error {
			if len(args) != 1 {
				return usagef("one data directory is needed; see lctl target_start --help")
			}
			t, err := s.hosted(args[0])
			if err != nil {
				return err
			}
			if replace {
				return s.swap(t, "process.target_replace", t.dir)
			}
			return s.swap(t, "process.target_start", t.dir)
		}),
	}
	c.Flags().BoolVar(&replace, "replace", false, "the directory is on a new disk: give up the target that it held")
	return c
}

// hosted finds the target of this host that has a name or a data directory.
func (s *session) hosted(what string) (hostedTarget, error) {
	var found []hostedTarget
	for _, p := range s.procs {
		nodes, err := p.Get("process.targets", false)
		if err != nil {
			return hostedTarget{}, err
		}
		for _, node := range nodes {
			for line := range strings.SplitSeq(node.Text, "\n") {
				f := strings.SplitN(line, " ", 3)
				if len(f) == 3 && (f[0] == what || f[0] == p.FSName+"-"+what || disks.SamePath(f[2], what)) {
					found = append(found, hostedTarget{process: p, name: f[0], online: f[1] == "online", dir: f[2]})
				}
			}
		}
	}
	if len(found) == 0 {
		return hostedTarget{}, status.Errorf(status.NoDevice, "no server of this host has the target or data directory %s: "+
			"see lctl get_param process.targets; a new directory needs --data and a restart", what)
	}
	if len(found) > 1 {
		found = slices.DeleteFunc(found, func(t hostedTarget) bool { return !t.online })
	}
	if len(found) != 1 {
		return hostedTarget{}, usagef("several servers of this host have %s: give its data directory, or choose with --sock", what)
	}
	return found[0], nil
}

func (s *session) swap(t hostedTarget, parameter, value string) error {
	t.process.Patience = swapTime
	nodes, err := t.process.Set(parameter, value)
	for _, n := range nodes {
		if n.Err != nil {
			return n.Err
		}
		s.printf("%s\n", printable(n.Text))
	}
	return err
}
