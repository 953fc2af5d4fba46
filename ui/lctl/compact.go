package lctl

import (
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/ui/terminal"
)

// newCompact makes the verb that compacts a database.
func newCompact(h *host) *cobra.Command {
	return &cobra.Command{
		Use: "compact TARGET", Short: "give the free pages of a target's database back to the disk, while it runs",
		Long: `compact copies the database of TARGET, an MDT or OST of this host, into a new file without free pages, which then takes its place.
Operations go on; commits wait for the last step alone. The disk needs room for what is in use of the database. Ended with Ctrl-C
or by a crash it loses nothing.`,
		Example: "  lctl compact strake-MDT0000",
		RunE: run(h, func(s *session, args []string) error {
			if len(args) != 1 {
				return usagef("one target is needed; see lctl compact --help")
			}
			job := admin.Job{Kind: admin.CompactJob, Target: args[0]}
			p, err := s.owner(job.Param(), args[0])
			if status.Of(err) == status.NoDevice {
				return status.Errorf(status.NoDevice, "no process of this host serves a target %s: see lctl dl", args[0])
			}
			if err != nil {
				return err
			}
			var copied atomic.Int64
			defer s.line.Show(func() string { return args[0] + ": " + terminal.Bytes(copied.Load(), 0) + " copied" })()
			last, err := remoteJob{job, p.Path}.run(admin.Command{Verb: admin.Compact}, func(now admin.Status) {
				copied.Store(now.WrittenBytes)
			})
			if err == nil {
				s.printf("%s: from %d to %d bytes in %.1f s; commits waited %d ms\n", args[0],
					last.Compacted.BeforeBytes, last.WrittenBytes, last.Took.Seconds(), last.Compacted.Pause.Milliseconds())
			}
			return err
		}),
	}
}
