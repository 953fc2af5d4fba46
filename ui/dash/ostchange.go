package dash

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/internal/health"
)

func drainJob(ost string) admin.Job { return admin.Job{Kind: admin.DrainJob, Target: ost} }

func backupJob(fsname string) admin.Job {
	return admin.Job{Kind: admin.BackupJob, Target: admin.RootMDT(fsname)}
}

var rebalanceJob = admin.Job{Kind: admin.RebalanceJob}

// targetOrder is the body of POST /api/v1/cluster/ost and /cluster/scrub.
type targetOrder struct {
	Target string `json:"target"`
	Action string `json:"action"`
}

// activeSwitch is the permanent parameter of lctl activate -P and deactivate -P.
func activeSwitch(ost string) string { return "{osc,osp}." + ost + "-osc*.active" }

func deactivated(r *stats.Registry, ost string) bool {
	return slices.Contains(r.Permanent(), stats.Setting{Pattern: activeSwitch(ost), Value: "0"})
}

// addActions adds to an OST what administrators have made of it, and what they can do next.
func (s *Server) addActions(v *siteTarget, o *overview, closed bool) {
	also := func(word string, severity admin.Severity) {
		if v.State == StateActive {
			v.State = word
			v.Severity = severity
		} else {
			v.State += ", " + word
		}
	}
	last := s.opts.AdminJobs.Status(drainJob(v.Name))
	v.Actions = []string{"drain"}
	switch {
	case last.State == admin.Running:
		if last.Command.Verb == admin.Remove {
			also("being removed", admin.Transient)
		} else {
			also("draining", admin.Transient)
		}
		v.Actions = []string{"stop"}
		for _, m := range cmp.Or(o.Redundancy, &health.Redundancy{}).Status.Moves {
			if m.Target == v.Name {
				v.Detail = fmt.Sprintf("%.0f %% moved; left: %d files, %s", 100*m.Share(), m.FilesLeft, bytesText(m.BytesLeft))
			}
		}
		return
	case closed && last.Drained():
		also("drained", admin.Hint)
		v.Actions = []string{"undrain"}
	case closed:
		also("takes no new files", admin.Hint)
		v.Actions = append(v.Actions, "undrain")
		if last.State == admin.Complete && last.Command.Verb == admin.Move {
			v.Detail = fmt.Sprintf("Files that the servers could not move: %d (%s). lctl drain %s also tries through a mount.",
				last.Moved.FilesLeft, printable(last.Moved.Why), v.Name)
		} else if last.Users.Trash != "" {
			v.Detail = "Still needed by " + printable(last.Users.Trash)
		}
	}
	if last.Err != nil {
		v.Detail = "The last order did not finish: " + printable(last.Err.Error())
	}
	if deactivated(s.opts.Registry, v.Name) {
		also("deactivated", admin.Warning)
		v.Actions = append(v.Actions, "activate", "remove")
	} else {
		v.Actions = append(v.Actions, "deactivate", "remove")
	}
}

// ostAction is what the Cluster page can do with an OST.
type ostAction struct {
	// Either the drain executes verb, or activeSwitch is set to active.
	verb   admin.Verb
	active string
	// lctl does the same on a terminal. state and note say what comes of it.
	lctl, state, note string
}

var ostActions = map[string]ostAction{
	"drain": {
		verb: admin.Move, lctl: "drain", state: "drained",
		note: "It takes no new files, and the servers move its data to other OSTs while the files are in use. " +
			"If it is down, its copies are rebuilt now. Make a new backup afterwards.",
	},
	"stop":    {verb: admin.Cancel, state: "takes no new files", note: "What has been moved stays where it is."},
	"undrain": {verb: admin.Open, lctl: "undrain", state: "takes new files", note: "What has been moved stays where it is."},
	"remove": {
		verb: admin.Remove, lctl: "del_ost", state: "removed",
		note: "This cannot be undone. " +
			"Files in the trash that cannot be moved off the OST prevent its removal, or are purged if it is down or deactivated. " +
			"Its data directory is not erased.",
	},
	"deactivate": {
		active: "0", lctl: "deactivate -P", state: "deactivated",
		note: "On all nodes, reads and writes that need it fail at once with EIO, until it is activated.",
	},
	"activate": {active: "1", lctl: "activate -P", state: "activated", note: "All nodes use it again."},
}

// checkPatience bounds the search for files that need an OST. In a file system too large for that, the command itself refuses.
const checkPatience = 2 * time.Second

func (s *Server) planOST(c echo.Context, q *targetOrder, p *plan) error {
	site, err := s.opts.Admin.Site(c.Request().Context())
	o := s.overviewNow(c)
	t := o.cluster.Target(q.Target)
	if _, listed := site.OSTs[q.Target]; !listed || t == nil {
		return cmp.Or(err, noTarget(q.Target))
	}
	a, known := ostActions[q.Action]
	if !known {
		return invalid("action is one of %s", strings.Join(slices.Sorted(maps.Keys(ostActions)), ", "))
	}
	if a.verb == admin.Move || a.verb == admin.Remove {
		ctx, cancel := context.WithTimeout(c.Request().Context(), checkPatience)
		defer cancel()
		if err := s.opts.Admin.CheckDrain(ctx, site.OSTs[q.Target].Index, a.verb == admin.Remove); err != nil && ctx.Err() == nil {
			return err
		}
	}
	p.add(t.Name, s.siteTarget(o, t, nil, &site).State, a.state)
	p.Note = a.note
	if a.lctl != "" {
		p.Command = "lctl " + a.lctl + " " + t.Name
	}
	p.run = func(ctx context.Context) error {
		if a.active != "" {
			return s.setPermanent(c, activeSwitch(t.Name), a.active)
		}
		err := s.submit(c, drainJob(t.Name), admin.Command{Verb: a.verb})
		if err != nil || a.verb == admin.Move || a.verb == admin.Cancel {
			return err
		}
		if a.verb == admin.Remove {
			p.Result = t.Name + " is removed. Take its directory out of its server's --data, or stop that server."
		}
		return s.await(ctx, drainJob(t.Name), p)
	}
	return nil
}

func noTarget(name string) error {
	return status.Errorf(status.NotExist, "the file system has no such target: %q", name)
}

// afterAction is the state of some work after the action start or stop.
func afterAction(action string) (string, error) {
	if state := map[string]string{"start": "running", "stop": "stopped"}[action]; state != "" {
		return state, nil
	}
	return "", invalid("action is start or stop")
}

func (s *Server) planScrub(c echo.Context, q *targetOrder, p *plan) error {
	after, err := afterAction(q.Action)
	s.overviewNow(c)
	nodes := map[string]bool{}
	for _, t := range s.feed.allTargets(time.Now()).Targets {
		if (q.Target == "*" || q.Target == t.Name) && t.Scrub != nil && !t.Down {
			nodes[t.Node] = true
			p.add("Scrub of "+t.Name, t.Scrub.State, after)
		}
	}
	if len(nodes) == 0 {
		return status.Errorf(status.NotExist, "no target that is up and can scrub is called %q", q.Target)
	}
	p.Note = "A scrub verifies all that a target stores, and yields to applications."
	p.Command = shellLine("lctl", "scrub_"+q.Action, q.Target)
	p.run = func(context.Context) error {
		return s.carryOut(c, paramChange{Path: "osd-strake." + targetPattern(q.Target) + ".scrub", Value: q.Action},
			func(n *neighbour) bool { return nodes[n.node] })
	}
	return err
}

// rebalanceOrder is the body of POST /api/v1/cluster/rebalance.
type rebalanceOrder struct {
	Action string `json:"action"`
}

func (s *Server) planRebalance(c echo.Context, q *rebalanceOrder, p *plan) error {
	after, err := afterAction(q.Action)
	p.add("Rebalance", cmp.Or(string(s.opts.AdminJobs.Status(rebalanceJob).State), "idle"), after)
	p.Note = "A rebalance moves data from fuller OSTs to emptier ones while the files are in use. Make a new backup afterwards."
	p.Command = "lctl rebalance"
	verb := admin.Rebalance
	if q.Action == "stop" {
		verb = admin.Cancel
		p.Command += " --stop"
	}
	p.run = func(context.Context) error { return s.submit(c, rebalanceJob, admin.Command{Verb: verb}) }
	return err
}

// poolChange is the body of PUT /api/v1/cluster/pool.
type poolChange struct {
	Name string `json:"name"`
	// OSTs are the names of all that it is to have.
	OSTs    []string `json:"osts,omitempty"`
	Destroy bool     `json:"destroy,omitempty"`
}

func (s *Server) planPool(c echo.Context, q *poolChange, p *plan) error {
	site, err := s.opts.Admin.Site(c.Request().Context())
	if err != nil {
		return err
	}
	old, exists := site.Pools[q.Name]
	cannotDestroy := q.Destroy && (!exists || len(q.OSTs) > 0)
	if err := layout.CheckPoolName(q.Name); err != nil || cannotDestroy {
		return invalid("%v", cmp.Or(err, errors.New("destroy takes the name of a pool that exists, and no OSTs")))
	}
	osts := map[string][]uint32{} // by verb
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(old, q.OSTs)))) {
		switch ost, listed := site.OSTs[name]; {
		case !listed:
			return noTarget(name)
		case !slices.Contains(old, name):
			osts["add"] = append(osts["add"], ost.Index)
		case !slices.Contains(q.OSTs, name):
			osts["remove"] = append(osts["remove"], ost.Index)
		}
	}
	state := map[bool]string{true: "exists"}
	p.add("Pool "+q.Name, state[exists], state[!q.Destroy])
	p.add("Its OSTs", strings.Join(old, ", "), strings.Join(q.OSTs, ", "))
	p.Note = "New files follow the pool. Existing ones stay where they are."
	p.run = func(ctx context.Context) error {
		for _, verb := range []string{"new", "add", "remove", "destroy"} {
			creates := verb == "new" && !exists
			destroys := verb == "destroy" && q.Destroy
			if len(osts[verb]) == 0 && !creates && !destroys {
				continue
			}
			change := command.PoolChange{Verb: verb, Name: q.Name, OSTs: osts[verb]}
			results, err := command.Pool.Do(ctx, s.opts.Commands, userOf(c), change)
			if err != nil {
				return err
			}
			s.logChange(c, "pool_"+verb+" "+q.Name)
			if err := cmp.Or(results.Errors()...); err != nil {
				return err
			}
		}
		return nil
	}
	return nil
}
