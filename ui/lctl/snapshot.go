package lctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/snapshots"
	"github.com/strakefs/strake/ui/terminal"
)

// snapshotFlags gives a verb Lustre's -F and -n, and returns where the name goes.
func snapshotFlags(c *cobra.Command, h *host, nameHelp string) *string {
	c.Flags().StringVarP(&h.fsname, "fsname", "F", "", "the `file system`, if this host has the MDSs of several")
	return c.Flags().StringP("name", "n", "", nameHelp)
}

func newSnapshotCreate(h *host) *cobra.Command {
	c := &cobra.Command{
		Use: "snapshot_create [-F FSNAME] -n NAME", Short: "make a read-only snapshot of the whole file system",
		Long: `snapshot_create makes a snapshot of all that was closed or synced before, on any client. It copies nothing. Users find it as
.snapshots/NAME in every directory. NAME has up to 64 letters, digits and . _ - + : @, and begins with neither . nor -.

Run it on the host of any MDS. It returns when the snapshot is on disk, which can take minutes while a client does not reply.
Interrupting it does not stop the snapshot. To make snapshots regularly, set mgs.snapshot_schedule with lctl set_param -P.`,
		Example: "  lctl snapshot_create -F strake -n before-upgrade",
	}
	name := snapshotFlags(c, h, "the `name` of the new snapshot")
	c.RunE = run(h, func(s *session, args []string) error {
		st, err := s.changeSnapshots(snapshots.Create, *name, args)
		if err != nil {
			return err
		}
		s.printf("Snapshot %s created\n", printable(*name))
		for _, made := range st.Snapshots {
			if made.Name == *name && len(made.Missed) > 0 {
				s.say("note: it was made without %s. A file without another copy gives EIO in it if it was written when that OST was lost, or since",
					strings.Join(made.Missed, ", "))
			}
		}
		return nil
	})
	return c
}

func newSnapshotDestroy(h *host) *cobra.Command {
	c := &cobra.Command{
		Use: "snapshot_destroy [-F FSNAME] -n NAME", Short: "destroy a snapshot",
		Long: `snapshot_destroy removes a snapshot for good. The space that no other snapshot needs returns in the background. It works on
a full file system. Run it on the host of any MDS.`,
		Example: "  lctl snapshot_destroy -F strake -n before-upgrade",
	}
	name := snapshotFlags(c, h, "the `name` of the snapshot")
	c.RunE = run(h, func(s *session, args []string) error {
		_, err := s.changeSnapshots(snapshots.Destroy, *name, args)
		if err == nil {
			s.printf("Snapshot %s destroyed\n", printable(*name))
		}
		return err
	})
	return c
}

func (s *session) changeSnapshots(verb snapshots.Verb, name string, args []string) (snapshots.Status, error) {
	if name == "" || len(args) > 0 {
		return snapshots.Status{}, usagef("name one snapshot with -n NAME; see lctl %s --help", s.verb)
	}
	defer s.line.Show(func() string { return "waiting for the clients and the OSTs" })()
	return s.askSnapshots(snapshots.Order{Verb: verb, Name: name})
}

func (s *session) askSnapshots(o snapshots.Order) (snapshots.Status, error) {
	mgs, err := s.mgs()
	if err != nil {
		return snapshots.Status{}, err
	}
	o.FSName = s.host.fsname
	return mgs.Snapshots(o)
}

func newSnapshotList(h *host) *cobra.Command {
	c := &cobra.Command{
		Use: "snapshot_list [-F FSNAME] [-n NAME] [--json]", Short: "list the snapshots, and the space that each holds",
		Long: `snapshot_list shows the snapshots, oldest first. Run it on the host of any MDS.

CLASS is that of the schedule which has made a snapshot and will destroy it. SPACE counts all copies of what a snapshot has and
no newer one has. Destroying the oldest frees its SPACE; that of another may be shared by older ones. OSTs that are down are not
counted. ABSENT names the OSTs without which a snapshot was made.`,
		Example: "  lctl snapshot_list\n  lctl snapshot_list -F strake -n before-upgrade --json",
	}
	name := snapshotFlags(c, h, "list only the snapshot of this `name`")
	asJSON := c.Flags().Bool("json", false, "print one JSON object, with space in bytes")
	c.RunE = run(h, func(s *session, args []string) error {
		if len(args) > 0 {
			return usagef("snapshot_list takes no arguments, and %q is one; name a snapshot with -n", args[0])
		}
		st, err := s.askSnapshots(snapshots.Order{Verb: snapshots.List})
		if err != nil {
			return err
		}
		if *name != "" {
			st.Snapshots = slices.DeleteFunc(st.Snapshots, func(one snapshots.Info) bool { return one.Name != *name })
			if len(st.Snapshots) == 0 {
				return snapshots.NotFound(*name)
			}
		}
		if *asJSON {
			return json.NewEncoder(s.out).Encode(st)
		}
		err = s.printSnapshots(st.Snapshots)
		if *name == "" {
			s.printSnapshotSummary(&st)
		}
		return err
	})
	return c
}

func (s *session) printSnapshots(list []snapshots.Info) error {
	if len(list) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tCREATED\tCLASS\tSPACE\tABSENT")
	for _, one := range list {
		cells := []string{
			one.Name, one.Made.Local().Format(time.DateTime), cmp.Or(one.Class, "-"), terminal.Bytes(one.Bytes, 0),
			cmp.Or(strings.Join(one.Missed, ","), "-"),
		}
		fmt.Fprintln(w, printable(strings.Join(cells, "\t")))
	}
	return w.Flush()
}

func (s *session) printSnapshotSummary(st *snapshots.Status) {
	s.printf("snapshots: %d, holding %s; schedule: %s\n", len(st.Snapshots), terminal.Bytes(st.Bytes, 0), printable(st.Schedule))
	if st.Making != "" {
		s.printf("being made: %s\n", printable(st.Making))
	}
	for _, gone := range st.Gone {
		s.printf("gone: %s was destroyed after the backup from which the MDT was restored; lctl snapshot_destroy forgets it\n", printable(gone.Name))
	}
	if st.Freeing > 0 {
		s.printf("being freed: %s\n", terminal.Bytes(st.Freeing, 0))
	}
}
