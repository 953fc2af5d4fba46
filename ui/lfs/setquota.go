package lfs

import (
	"errors"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/base/units"
)

// setquotaFlags are setquota's flags; empty texts were not given.
type setquotaFlags struct {
	of, defaults           kindFlags
	times, follow, remove  bool
	blockSoft, blockHard   string
	inodeSoft, inodeHard   string
	blockGrace, inodeGrace string
}

const setquotaLong = `setquota sets how much space and how many inodes a user, group or project may use; only root may. Above a soft limit
writing goes on for the grace time, a hard limit is never passed. 0 is no limit, what is not given stays. Sizes are in KiB or have a suffix of
K, M, G, T, P, E; numbers of inodes may have one too.

With -U, -G, -P the limits are for all that have none of their own, with -t it sets the grace times, in seconds or as 1w4d. Root's own
(user, group and project 0) are never limited.`

func newSetquota() *cobra.Command {
	f := &setquotaFlags{}
	c := &cobra.Command{
		Use: "setquota {-u USER | -g GROUP | -p PROJECT | -U | -G | -P} [-b SOFT] [-B HARD] [-i SOFT] [-I HARD] MOUNT\n" +
			"  lfs setquota {-u USER | -g GROUP | -p PROJECT} {-D | --delete} MOUNT\n  lfs setquota -t {-u | -g | -p} [-b TIME] [-i TIME] MOUNT",
		Short: "set limits and grace times of users, groups and projects",
		Long:  setquotaLong,
		Example: `  lfs setquota -u bob -b 900G -B 1T -i 900000 -I 1000000 /mnt/strake
  lfs setquota -U -B 100G /mnt/strake        who has no limit of his own
  lfs setquota -u bob -D /mnt/strake         bob too from now on
  lfs setquota -t -u -b 2w -i 1w4d /mnt/strake`,
	}
	fl := c.Flags()
	fl.BoolVarP(&f.of.user, "user", "u", false, "of this user, a name or a number")
	fl.BoolVarP(&f.of.group, "group", "g", false, "of this group")
	fl.BoolVarP(&f.of.project, "projid", "p", false, "of this project, a number or a name of /etc/projid")
	fl.BoolVarP(&f.defaults.user, "default-usr", "U", false, "of all users that have none of their own")
	fl.BoolVarP(&f.defaults.group, "default-grp", "G", false, "of all such groups")
	fl.BoolVarP(&f.defaults.project, "default-prj", "P", false, "of all such projects")
	fl.StringVarP(&f.blockSoft, "block-softlimit", "b", "", "soft limit on space; with -t the grace time of space")
	fl.StringVarP(&f.blockHard, "block-hardlimit", "B", "", "hard limit on space")
	fl.StringVarP(&f.inodeSoft, "inode-softlimit", "i", "", "soft limit on inodes; with -t the grace time of inodes")
	fl.StringVarP(&f.inodeHard, "inode-hardlimit", "I", "", "hard limit on inodes")
	fl.BoolVarP(&f.times, "times", "t", false, "set grace times")
	fl.StringVar(&f.blockGrace, "block-grace", "", "with -t: how long space may be above a soft limit")
	fl.StringVar(&f.inodeGrace, "inode-grace", "", "with -t: how long inodes may be above a soft limit")
	fl.BoolVarP(&f.follow, "default", "D", false, "give up own limits and follow the default ones")
	fl.BoolVar(&f.remove, "delete", false, "the same: forget the limits of an id")
	refuseFlags(c, []refusal{
		{"pool", "", true, "limits for pools come with a later version"},
		{"reset", "r", false, "usage changes with the files; lctl quota recount counts anew on a server"},
	})
	c.RunE = run(1, -1, func(s *session, args []string) error { return f.run(args) })
	c.PreRunE = refuseTwoOwners
	return respelled(c, ownerBehind)
}

func (f *setquotaFlags) run(args []string) error {
	q, args, err := f.query(args)
	if err != nil {
		return err
	}
	set, err := f.setting()
	if err != nil {
		return err
	}
	switch {
	case len(args) == 0:
		return usagef("the mount point is missing")
	case len(args) > 1:
		return usagef("unexpected argument %s", safe(args[1]))
	}
	found, err := mountsOf(args, masterTime)
	if err != nil {
		return err
	}
	m := master{found[0].dir, masterTime}
	if err := m.set(q, set); err != nil {
		return inPath(args, err)
	}
	return nil
}

// query is whose limits are set; what is left of the arguments comes with it.
func (f *setquotaFlags) query(args []string) (virtual.QuotaQuery, []string, error) {
	var q virtual.QuotaQuery
	of, defaults := f.of.kinds(), f.defaults.kinds()
	switch {
	case len(of)+len(defaults) != 1:
		return q, nil, usagef("say whose, one of -u, -g, -p, -U, -G and -P")
	case len(defaults) == 1 && (f.times || f.follow || f.remove):
		return q, nil, usagef("-t, -D and --delete go with -u, -g or -p")
	case len(defaults) == 1:
		return virtual.QuotaQuery{About: virtual.QuotaDefault, Kind: defaults[0]}, args, nil
	case f.times:
		return virtual.QuotaQuery{About: virtual.QuotaGrace, Kind: of[0]}, args, nil
	}
	o, err := parseOwner(of[0], args[0])
	if err == nil && o.id == 0 {
		err = usagef("%s 0 is never limited", o.word())
	}
	return virtual.QuotaQuery{About: virtual.QuotaOfID, Kind: of[0], ID: o.id}, args[1:], err
}

// setting is what is set; nil to give limits up.
func (f *setquotaFlags) setting() (*virtual.QuotaSetting, error) {
	limits := f.blockSoft + f.blockHard + f.inodeSoft + f.inodeHard
	graces := f.blockGrace + f.inodeGrace
	switch {
	case f.follow || f.remove:
		if f.times || limits+graces != "" {
			return nil, usagef("-D and --delete take no limits and no times")
		}
		return nil, nil
	case f.times:
		return f.graces()
	case graces != "":
		return nil, usagef("--block-grace and --inode-grace go with -t")
	case limits == "":
		return nil, usagef("nothing to set: give one of -b, -B, -i and -I")
	}
	var s virtual.QuotaSetting
	for _, v := range []struct {
		flag, text string
		space      bool
		to         **uint64
	}{
		{"-b", f.blockSoft, true, &s.BlockSoft}, {"-B", f.blockHard, true, &s.BlockHard},
		{"-i", f.inodeSoft, false, &s.InodeSoft}, {"-I", f.inodeHard, false, &s.InodeHard},
	} {
		if v.text == "" {
			continue
		}
		n, err := parseLimit(v.flag, v.text, v.space)
		if err != nil {
			return nil, err
		}
		*v.to = &n
	}
	if above(s.BlockSoft, s.BlockHard) {
		return nil, usagef("the soft limit -b %s is above the hard limit -B %s", f.blockSoft, f.blockHard)
	}
	if above(s.InodeSoft, s.InodeHard) {
		return nil, usagef("the soft limit -i %s is above the hard limit -I %s", f.inodeSoft, f.inodeHard)
	}
	return &s, nil
}

func above(soft, hard *uint64) bool { return soft != nil && hard != nil && *hard != 0 && *soft > *hard }

func (f *setquotaFlags) graces() (*virtual.QuotaSetting, error) {
	if f.blockHard+f.inodeHard != "" || f.blockSoft != "" && f.blockGrace != "" || f.inodeSoft != "" && f.inodeGrace != "" {
		return nil, usagef("-t takes one time for space (-b) and one for inodes (-i)")
	}
	var s virtual.QuotaSetting
	for _, v := range []struct {
		text string
		to   **uint64
	}{{f.blockSoft + f.blockGrace, &s.BlockGrace}, {f.inodeSoft + f.inodeGrace, &s.InodeGrace}} {
		if v.text == "" {
			continue
		}
		sec, err := parseGrace(v.text)
		if err != nil {
			return nil, err
		}
		*v.to = &sec
	}
	if s == (virtual.QuotaSetting{}) {
		return nil, usagef("nothing to set: give a time with -b or -i")
	}
	return &s, nil
}

// parseLimit reads a limit: space in KiB, inodes as they are, or either with a suffix.
func parseLimit(flag, text string, space bool) (uint64, error) {
	unit := uint64(1)
	if space {
		unit = 1024
	}
	n, err := units.Size(text, unit)
	switch {
	case errors.Is(err, units.ErrTooLarge) || n > math.MaxInt64-(unit-1):
		return 0, usagef("%s %s is too large", flag, text)
	case err != nil:
		return 0, usagef("%s %s is not a limit; write a number with one of K, M, G, T, P behind it, or 0 for none", flag, strconv.Quote(text))
	}
	return (n + unit - 1) / unit * unit, nil // Limits on space are shown in whole KiB.
}
