package lctl

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/ui/param"
)

// namesMDT reports whether the one argument is like MDT0001 or strake-MDT0001.
func namesMDT(args []string) bool {
	return len(args) == 1 && strings.HasPrefix(args[0][strings.LastIndexByte(args[0], '-')+1:], "MDT")
}

// changeMDT completes the name in q, and has the leader of MDT 0 execute that.
func (s *session) changeMDT(q *command.MDTChange) (command.MDTContents, error) {
	at := strings.LastIndexByte(q.Target, '-')
	if at > 0 {
		s.of(q.Target[:at])
	}
	p, err := s.mgs()
	if err != nil {
		return command.MDTContents{}, err
	}
	q.Target = strings.TrimSuffix(q.Target, "_UUID")
	if at < 0 {
		q.Target = p.FSName + "-" + q.Target
	}
	p.Patience = time.Minute // The server has its own, shorter limit.
	defer s.line.Show(func() string { return "waiting for " + printable(q.Target) })()
	return param.Do(p, command.MDT, *q)
}

func (s *session) drainMDT(name string) error {
	q := command.MDTChange{Verb: command.MDTClose, Target: name}
	contents, err := s.changeMDT(&q)
	if err != nil {
		return err
	}
	s.printf("%s takes no new directories from now on\n", q.Target)
	switch {
	case contents.Unknown:
		s.printf("it does not tell what it has: %s\n", printable(contents.Why))
	case len(contents.Left) == 0:
		s.printf("it is empty: lctl del_mdt removes it\n")
	}
	for _, left := range contents.Left {
		s.printf("it still has %s\n", printable(left))
	}
	return nil
}

func (s *session) undrainMDT(name string) error {
	q := command.MDTChange{Verb: command.MDTOpen, Target: name}
	_, err := s.changeMDT(&q)
	if err == nil {
		s.printf("%s takes new directories again\n", q.Target)
	}
	return err
}

func (s *session) acknowledgeLoss(name string) error {
	q := command.MDTChange{Verb: command.MDTAcknowledge, Target: name}
	_, err := s.changeMDT(&q)
	if err == nil {
		s.printf("health no longer reports the loss of %s; strake check lists what is left of it\n", q.Target)
	}
	return err
}

func newDelMDT(h *host) *cobra.Command {
	var dry, force, acknowledge bool
	c := &cobra.Command{
		Use: "del_mdt [--dryrun] [--force | --acknowledge] MDT", Short: "remove a further MDT that is empty, or lost, from the file system",
		Long: `del_mdt takes a further MDT out of the file system for good. It is refused, with status 39, while the MDT has inodes, entries
in the trash, files of snapshots, or objects that OSTs have yet to destroy: see lctl drain. Its servers stop, and its index is never
given again. Run it on the node of the MGS.

--force removes an MDT that does not reply, and gives up all its files and directories. Try strake restore first. Afterwards the names
that led there give an error, and can be removed with unlink or rmdir. strake check --repair puts what lay below them on other MDTs into
lost+found. Health is critical until --acknowledge.`,
		Example: "  lctl drain strake-MDT0001\n  lctl del_mdt strake-MDT0001",
		RunE: run(h, func(s *session, args []string) error {
			if !namesMDT(args) {
				return usagef("one MDT is needed: write MDT0001 or strake-MDT0001")
			}
			if acknowledge && (dry || force) {
				return usagef("--acknowledge follows a removal, and takes neither --force nor --dryrun")
			}
			if acknowledge {
				return s.acknowledgeLoss(args[0])
			}
			q := command.MDTChange{Verb: command.MDTRemove, Target: args[0], Force: force, Preview: dry}
			contents, err := s.changeMDT(&q)
			switch {
			case err != nil:
			case dry && contents.Unknown:
				s.printf("%s does not reply, and would be removed with all its files\n", q.Target)
			case dry:
				s.printf("%s is empty\n", q.Target)
			case contents.Unknown:
				s.printf("%s is removed, and its files are lost: run strake check --repair, and make new backups\n", q.Target)
			default:
				s.printf("%s is removed: erase its directories, and make new backups\n", q.Target)
			}
			return err
		}),
	}
	c.Flags().BoolVarP(&dry, "dryrun", "n", false, "say whether the MDT could be removed, and change nothing")
	c.Flags().BoolVar(&force, "force", false, "remove an MDT that does not reply, with all its files")
	c.Flags().BoolVar(&acknowledge, "acknowledge", false, "end the health finding about an MDT that --force has removed")
	return c
}
