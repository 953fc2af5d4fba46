package lfs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/virtual"
)

// followEvery is how often --follow looks for new records.
const followEvery = 250 * time.Millisecond

// changelogFlags are changelog's flags.
type changelogFlags struct {
	follow     bool
	user, mask string
}

func newChangelog() *cobra.Command {
	f := &changelogFlags{}
	c := &cobra.Command{
		Use:   "changelog [--follow] [--user USER] [--mask TYPES] MDT [FIRST [LAST]]",
		Short: "show what has changed on an MDT",
		Long: `changelog shows the records of an MDT's log of changes: number, type, time (UTC), flags, the FID that is concerned, and by whom,
from where and under which name. There are records while a user is registered for them: lctl --device MDT changelog_register, on
the MDS. It works through any mount of the file system on this machine, for root.

With --user it begins behind what that user is done with, and shows the types that the user wants. Records appear when the change is on
the MDT's disk, so that none is taken back.`,
		Example: `  lfs changelog strake-MDT0000                  all that is there
  lfs changelog --follow strake-MDT0000 120     from number 120 on, and what comes
  lfs changelog_clear strake-MDT0000 cl1 119    cl1 needs none up to 119 any more`,
	}
	fl := c.Flags()
	fl.BoolVar(&f.follow, "follow", false, "wait for what comes")
	fl.StringVar(&f.user, "user", "", "of this `user` of the log: a name as changelog_register gave it, or its number")
	fl.StringVar(&f.mask, "mask", "", "only these `types`, such as CREAT,UNLNK; with + and - more or less than all")
	c.RunE = run(1, 3, func(s *session, args []string) error { return s.changelog(c.Context(), f, args) })
	return c
}

func newChangelogClear() *cobra.Command {
	return &cobra.Command{
		Use:   "changelog_clear MDT USER LAST",
		Short: "say that a user of an MDT's changelog is done with records",
		Long: `changelog_clear says that USER needs no record up to number LAST any more, or with 0 none of those that are there. A record goes when
no user needs it.`,
		Example: "  lfs changelog_clear strake-MDT0000 cl1 119",
		RunE: run(3, 3, func(_ *session, args []string) error {
			dir, q, err := logOf(args[0])
			if err != nil {
				return err
			}
			last, err := recordNumber(args[2])
			if err != nil {
				return err
			}
			q.User = args[1]
			return changelogError(&q, again(func() error { return unix.Setxattr(dir, q.Name(), []byte(strconv.FormatUint(last, 10)), 0) }))
		}),
	}
}

// logOf finds a mount by which an MDT can be asked, and begins a question. Where several file systems have the name, it is the one that the
// tool was started in, or the first.
func logOf(target string) (dir string, q virtual.ChangelogQuery, err error) {
	target = strings.TrimSuffix(target, "_UUID")
	fsname, index := target, uint64(0)
	if i := strings.LastIndex(target, "-MDT"); i >= 0 {
		fsname = target[:i]
		if index, err = strconv.ParseUint(target[i+len("-MDT"):], 16, 32); err != nil {
			return "", q, usagef("%s is no name of an MDT, such as strake-MDT0000", safe(target))
		}
	}
	all, err := mounts()
	if err != nil {
		return "", q, err
	}
	here, _ := os.Getwd()
	best := -1
	for i := range all {
		if all[i].fsname != fsname {
			continue
		}
		if _, inside := below(here, all[i].dir); best < 0 || inside {
			best = i
		}
	}
	if best < 0 {
		return "", q, fmt.Errorf("%s: its file system is not mounted on this machine", safe(target))
	}
	return all[best].dir, virtual.ChangelogQuery{MDT: uint32(index)}, nil
}

func recordNumber(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, usagef("%s is no number of a record", safe(text))
	}
	return n, nil
}

func (s *session) changelog(ctx context.Context, f *changelogFlags, args []string) error {
	mask := changelog.All | changelog.Unsupported
	if f.mask != "" {
		var err error
		if mask, err = changelog.ParseMask(f.mask, mask); err != nil {
			return usagef("--mask: %v", err)
		}
	}
	dir, q, err := logOf(args[0])
	if err != nil {
		return err
	}
	q.User = f.user
	for i, to := range []*uint64{&q.First, &q.Last} {
		if len(args) > i+1 {
			if *to, err = recordNumber(args[i+1]); err != nil {
				return err
			}
		}
	}
	return s.follow(ctx, dir, q, mask, f.follow)
}

// follow prints the records that q asks for, page by page, and with on those that come.
func (s *session) follow(ctx context.Context, dir string, q virtual.ChangelogQuery, mask changelog.Mask, on bool) error {
	page := make([]byte, changelog.PageMax)
	for q.Last == 0 || q.First <= q.Last {
		n, err := againInt(func() (int, error) { return unix.Getxattr(dir, q.Name(), page) })
		if err != nil {
			return changelogError(&q, err)
		}
		seen := false
		next, err := changelog.ReadPage(page[:n], func(r *changelog.Record) bool {
			seen = true
			if mask.Has(r.Type) {
				s.printf("%s\n", changeLine(r))
			}
			return true
		})
		if err != nil {
			return fmt.Errorf("the mount's answer is damaged: %w", err)
		}
		if seen || next > q.First {
			q.First = max(next, q.First)
			continue
		}
		if err := s.out.Flush(); err != nil || !on {
			return err
		}
		select {
		case <-time.After(followEvery):
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// changelogError says in the caller's words why a log was not read or cleared.
func changelogError(q *virtual.ChangelogQuery, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.ENOENT) && q.User != "":
		return fmt.Errorf("there is no changelog user %s: lctl get_param mdd.*.changelog_users lists them", safe(q.User))
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return fmt.Errorf("only root may read or clear a changelog: %w", err)
	case errors.Is(err, unix.ENXIO):
		return fmt.Errorf("the file system has no such MDT: %w", err)
	case errors.Is(err, unix.EINVAL):
		return fmt.Errorf("there is no such record yet: %w", err)
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENODATA):
		return errors.New("this file system keeps no changelog: its servers are of an older version")
	}
	return err
}

// extraFields is what ef= says in the field for records with owner, client, open mode and xattr.
const extraFields = 0xf

// changeLine is a record as a line, in the field's form.
func changeLine(r *changelog.Record) string {
	t := r.Time.Go().UTC()
	b := fmt.Appendf(nil, "%d %02d%-5s %s 0x%x t=%v", r.Index, uint8(r.Type), r.Type, t.Format("15:04:05.000000000 2006.01.02"), r.Flags&changelog.FlagsShown, r.Target)
	if len(r.Job) > 0 {
		b = fmt.Appendf(b, " j=%s", safe(string(r.Job)))
	}
	b = fmt.Appendf(b, " ef=0x%x", extraFields)
	if r.Flags&changelog.Nobody == 0 {
		b = fmt.Appendf(b, " u=%d:%d", r.UID, r.GID)
	}
	if len(r.Client) > 0 {
		b = fmt.Appendf(b, " nid=%s", safe(string(r.Client)))
	}
	if len(r.XattrName) > 0 {
		b = fmt.Appendf(b, " x=%s", safe(string(r.XattrName)))
	}
	if !r.Parent.IsZero() {
		b = fmt.Appendf(b, " p=%v %s", r.Parent, safe(string(r.Name)))
	}
	if !r.Source.IsZero() {
		b = fmt.Appendf(b, " s=%v sp=%v %s", r.Source, r.SourceParent, safe(string(r.SourceName)))
	}
	return string(b)
}
