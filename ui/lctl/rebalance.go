package lctl

import (
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/ui/terminal"
)

// move runs a command of the MDS's mover, and shows its progress: as a bar on a terminal, and else in a line now and then.
func (s *session) move(job remoteJob, verb admin.Verb) (admin.Status, error) {
	var now atomic.Pointer[redundancy.Progress]
	far := func() string {
		if p := now.Load(); p != nil {
			return progressText(*p)
		}
		return ""
	}
	defer s.line.Show(far)()
	looked, said := time.Now(), time.Now()
	return job.run(admin.Command{Verb: verb}, func(admin.Status) {
		if time.Since(looked) < terminal.Pace {
			return
		}
		looked = time.Now()
		rebuild, _, _ := rebuildStatus(job.socket) // The job's next look reports a server that has gone.
		for _, m := range rebuild.Moves {
			if m.Target == job.Target {
				now.Store(&m.Progress)
			}
		}
		if s.line == nil && far() != "" && time.Since(said) >= drainSayEvery {
			said = time.Now()
			s.printf("%s\n", far())
			_ = s.out.Flush() // An error comes back from the last flush.
		}
	})
}

func newRebalance(h *host) *cobra.Command {
	stop := false
	c := &cobra.Command{
		Use: "rebalance [--stop]", Short: "move objects from fuller OSTs to emptier ones",
		Long: `rebalance evens out how full the OSTs are, as after some were added. The servers move objects while the files are in use, within
their pools, and at the rate of lod.*.rebuild_rate_mb. Run it on the node of the MGS. Ctrl-C stops it, and what has moved stays.

The servers continue it after a restart or a failover.`,
		Args: cobra.NoArgs,
		RunE: run(h, func(s *session, _ []string) error {
			p, err := s.mgs()
			if err != nil {
				return err
			}
			if _, _, err := rebuildStatus(p.Path); err != nil {
				return err
			}
			job := remoteJob{admin.Job{Kind: admin.RebalanceJob}, p.Path}
			text, err := value(p, job.Param())
			switch runs := job.ParseStatus(text).State == admin.Running; {
			case err != nil:
				return err
			case stop && runs:
				return setOne(p, job.Param(), admin.Command{Verb: admin.Cancel}.String())
			case stop:
				s.say("note: no rebalance is running")
				return nil
			case runs:
				return status.Errorf(status.Busy, "a rebalance is running: see lctl rebuild_status, or end it with lctl rebalance --stop")
			}
			last, err := s.move(job, admin.Rebalance)
			if last.State == admin.Failed && status.Of(err) == status.Interrupted {
				return status.Errorf(status.Interrupted, "stopped after %d files, which stay where they are now", last.Moved.Files)
			} else if err != nil {
				return err
			}
			s.printf("%d files moved, %s copied\n", last.Moved.Files, terminal.Bytes(last.Moved.Bytes, 0))
			if left := last.Moved.FilesLeft; left > 0 {
				s.say("note: %d files were not moved: %s", left, last.Moved.Why)
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&stop, "stop", false, "stop a rebalance that was started elsewhere")
	return c
}
