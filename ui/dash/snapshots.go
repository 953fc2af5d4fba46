package dash

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/internal/snapshots"
)

// snapshotsView is the JSON of /api/v1/snapshots.
type snapshotsView struct {
	// Snapshots has the oldest first.
	Snapshots []snapshotRow `json:"snapshots"`
	// Bytes is the space that all hold, and FreeingBytes what destroyed ones still hold.
	Bytes        int64 `json:"bytes"`
	FreeingBytes int64 `json:"freeingBytes"`
	// Making is the name of the snapshot that is being made.
	Making   string `json:"making,omitempty"`
	Schedule string `json:"schedule"`
}

// snapshotRow is a snapshots.Info.
type snapshotRow struct {
	Name       string   `json:"name"`
	MadeMs     int64    `json:"madeMs"`
	Class      string   `json:"class,omitempty"`
	Bytes      int64    `json:"bytes"`
	AbsentOSTs []string `json:"absentOsts,omitempty"`
}

// scheduleChange is the body of PUT /api/v1/snapshots/schedule.
type scheduleChange struct {
	// Schedule is as in "hourly:24,daily:7", or "off".
	Schedule string `json:"schedule"`
}

func (s *Server) getSnapshots(c echo.Context) error {
	st, err := execute(c, s.opts.Commands, command.Snapshots, snapshots.Order{Verb: snapshots.List})
	if err != nil {
		return err
	}
	v := snapshotsView{Snapshots: []snapshotRow{}, Bytes: st.Bytes, FreeingBytes: st.Freeing, Making: st.Making, Schedule: st.Schedule}
	for _, one := range st.Snapshots {
		row := snapshotRow{Name: one.Name, MadeMs: one.Made.UnixMilli(), Class: one.Class, Bytes: one.Bytes, AbsentOSTs: one.Missed}
		v.Snapshots = append(v.Snapshots, row)
	}
	return fresh(c, v)
}

// planSnapshotChange has a change checked now, and made when the plan runs. It returns the status before the change.
func (s *Server) planSnapshotChange(c echo.Context, o snapshots.Order, p *plan) (snapshots.Status, error) {
	p.Command = shellLine("lctl", "snapshot_"+string(o.Verb), "-n", o.Name)
	p.run = func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, jobPatience)
		defer cancel()
		_, err := command.Snapshots.Do(ctx, s.opts.Commands, userOf(c), o)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil {
			p.Result = "It goes on in the background. The Events page shows how it ends."
			return nil
		}
		return err
	}
	return command.Snapshots.Check(c.Request().Context(), s.opts.Commands, userOf(c), o)
}

func (s *Server) planSnapshot(c echo.Context, q *byName, p *plan) error {
	p.add("Snapshot "+q.Name, "", "the whole file system as it is now")
	p.Note = "Users find it as .snapshots/" + printable(q.Name) + " in every directory. It stays until it is destroyed."
	_, err := s.planSnapshotChange(c, snapshots.Order{Verb: snapshots.Create, Name: q.Name}, p)
	return err
}

func (s *Server) planSnapshotDestruction(c echo.Context, q *byName, p *plan) error {
	st, err := s.planSnapshotChange(c, snapshots.Order{Verb: snapshots.Destroy, Name: q.Name}, p)
	i := slices.IndexFunc(st.Snapshots, func(one snapshots.Info) bool { return one.Name == q.Name })
	if err != nil {
		return err
	}
	if i < 0 {
		return snapshots.NotFound(q.Name)
	}
	p.add("Snapshot "+q.Name, "exists", "destroyed")
	frees := "about"
	if i > 0 { // Older snapshots may share its space.
		frees = "at most"
	}
	p.Note = fmt.Sprintf("This cannot be undone. It frees %s %s in the background.", frees, bytesText(uint64(st.Snapshots[i].Bytes)))
	return nil
}

func (s *Server) planSnapshotSchedule(c echo.Context, q *scheduleChange, p *plan) error {
	if strings.TrimSpace(q.Schedule) == "" {
		return invalid("schedule is as in hourly:24,daily:7,weekly:4, or off")
	}
	schedule, err := snapshots.ParseSchedule(q.Schedule)
	if err != nil {
		return invalid("%v", err)
	}
	st, err := execute(c, s.opts.Commands, command.Snapshots, snapshots.Order{Verb: snapshots.Peek})
	if err != nil {
		return err
	}
	p.add("The schedule", st.Schedule, schedule.String())
	for _, class := range schedule {
		addExpiry(p, class, st.Snapshots)
	}
	p.Note = "Periods follow UTC. Each new snapshot pushes out the oldest of its class beyond the count. " +
		"Those of a class that is left out stay until they are destroyed."
	p.Command = shellLine("lctl", "set_param", "-P", snapshots.ScheduleParam+"="+schedule.String())
	p.run = func(context.Context) error { return s.setPermanent(c, snapshots.ScheduleParam, schedule.String()) }
	return nil
}

// addExpiry names the snapshots that a lower count destroys at once.
func addExpiry(p *plan, class snapshots.Class, existing []snapshots.Info) {
	switch names := class.Expired(existing); len(names) {
	case 0:
	case 1:
		p.add("Snapshot "+names[0], "exists", "destroyed")
	default:
		p.add(fmt.Sprintf("%d snapshots, %s to %s", len(names), names[0], names[len(names)-1]), "exist", "destroyed")
	}
}
