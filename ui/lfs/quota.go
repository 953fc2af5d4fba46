package lfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/ui/internal/owners"
)

// kindFlags are the flags that choose whose quota is meant.
type kindFlags struct{ user, group, project bool }

// kinds are those that were chosen.
func (f kindFlags) kinds() []virtual.QuotaKind {
	var out []virtual.QuotaKind
	for i, on := range [...]bool{f.user, f.group, f.project} {
		if on {
			out = append(out, virtual.QuotaKind(i+1))
		}
	}
	return out
}

// quotaFlags are quota's flags.
type quotaFlags struct {
	of, defaults                               kindFlags
	times, all, human, quiet, verbose, numeric bool
	ost, mdt, first, last, delimiter           string
	columns                                    [quotaCells]bool
}

const quotaLong = `quota shows what users, groups and projects use, and their limits: space in KiB (or with -h with a suffix), then
inodes, each with the soft limit, the hard limit and the grace time that is left. An asterisk stands behind what is over a limit, and
[ ] around what may be too low or too high because a target did not answer. Without -u, -g or -p it is about who runs it, without MOUNT about
every strake file system of this machine.

It gives up when the MDT that keeps the limits has not answered for 15 seconds.`

func newQuota() *cobra.Command {
	f := &quotaFlags{}
	c := &cobra.Command{
		Use: "quota [-h] [-q] [-v] [-o OST | -m MDT] [{-u USER | -g GROUP | -p PROJECT}] [MOUNT...]\n" +
			"  lfs quota {-U | -G | -P} [MOUNT...]\n  lfs quota -t {-u | -g | -p} [MOUNT...]\n  lfs quota -a {-u | -g | -p} [-n] [-s FIRST] [-e LAST] [MOUNT...]",
		Short: "show usage and limits of users, groups and projects",
		Long:  quotaLong,
		Example: `  lfs quota /mnt/strake                      my own
  lfs quota -u bob -v /mnt/strake            by target too
  lfs quota -a -p -h /mnt/strake             of all projects
  lfs quota -t -u /mnt/strake                the grace times`,
	}
	fl := c.Flags()
	fl.Bool("help", false, "help for quota")
	fl.BoolVarP(&f.of.user, "user", "u", false, "of this user, a name or a number")
	fl.BoolVarP(&f.of.group, "group", "g", false, "of this group")
	fl.BoolVarP(&f.of.project, "projid", "p", false, "of this project, a number or a name of /etc/projid")
	fl.BoolVarP(&f.defaults.user, "default-usr", "U", false, "the limits of users that have none of their own")
	fl.BoolVarP(&f.defaults.group, "default-grp", "G", false, "the limits of such groups")
	fl.BoolVarP(&f.defaults.project, "default-prj", "P", false, "the limits of such projects")
	fl.BoolVarP(&f.times, "times", "t", false, "the grace times")
	fl.BoolVarP(&f.all, "all", "a", false, "every user, group or project that uses something or has limits")
	fl.BoolVarP(&f.numeric, "numeric", "n", false, "with -a: numbers in place of names")
	fl.StringVarP(&f.first, "start-qid", "s", "", "with -a: the first id")
	fl.StringVarP(&f.last, "end-qid", "e", "", "with -a: the last id")
	fl.BoolVarP(&f.human, "human-readable", "h", false, "sizes with a suffix, powers of 1024")
	fl.BoolVarP(&f.quiet, "quiet", "q", false, "without title and head")
	fl.BoolVarP(&f.verbose, "verbose", "v", false, "each target too: its hard limit is what it was granted of the id's")
	fl.StringVarP(&f.ost, "ost", "o", "", "one OST alone, by index or name")
	fl.StringVarP(&f.mdt, "mdt", "m", "", "one MDT alone, by index")
	fl.StringVarP(&f.delimiter, "delimiter", "d", "  ", "what stands between columns")
	for i, col := range quotaColumns {
		for n, name := range col.flags {
			fl.BoolVar(&f.columns[i], name, false, "only the column "+col.head+", and others asked for")
			fl.Lookup(name).Hidden = n > 0
		}
	}
	refuseFlags(c, []refusal{{"pool", "", true, "limits for pools come with a later version"}})
	c.RunE = run(0, -1, func(s *session, args []string) error { return s.quota(f, args) })
	c.PreRunE = refuseTwoOwners
	return respelled(c, ownerBehind)
}

// check refuses flags that do not go together.
func (f *quotaFlags) check() error {
	of, defaults := len(f.of.kinds()), len(f.defaults.kinds())
	switch {
	case of+defaults > 1:
		return usagef("-u, -g, -p, -U, -G and -P exclude each other")
	case f.times && f.all, (f.times || f.all) && defaults > 0:
		return usagef("-t, -a and the defaults (-U, -G, -P) exclude each other")
	case (f.times || f.all) && of == 0:
		return usagef("say whose: -u, -g or -p")
	case (f.first != "" || f.last != "" || f.numeric) && !f.all:
		return usagef("-n, -s and -e go with -a")
	case f.ost != "" && f.mdt != "":
		return usagef("-o and -m exclude each other")
	case (f.ost != "" || f.mdt != "" || f.verbose) && (f.times || defaults > 0), (f.ost != "" || f.mdt != "") && f.all:
		return usagef("-v, -o and -m go with the quota of one user, group or project")
	}
	return nil
}

func (s *session) quota(f *quotaFlags, args []string) error {
	if err := f.check(); err != nil {
		return err
	}
	var owners []owner
	var list virtual.QuotaQuery
	of := f.of.kinds()
	switch {
	case f.all:
		var err error
		if list, err = f.list(of[0]); err != nil {
			return err
		}
	case f.times, len(f.defaults.kinds()) > 0:
	case len(of) == 0:
		owners = []owner{ownOf(virtual.QuotaUser), ownOf(virtual.QuotaGroup)}
	case len(args) == 0:
		return usagef("the %s is missing: a name or a number", kindNames[of[0]])
	default:
		o, err := parseOwner(of[0], args[0])
		if err != nil {
			return err
		}
		owners, args = []owner{o}, args[1:]
	}
	found, err := mountsOf(args, masterTime)
	if err != nil {
		return err
	}
	t := quotaTable{s: s, f: f, now: time.Now(), shown: f.shown()}
	switch {
	case f.times:
		return t.graces(found, of[0])
	case f.all:
		t.everybody(found, &list)
		return nil
	case len(f.defaults.kinds()) > 0:
		return t.defaults(found, f.defaults.kinds()[0])
	}
	for i := range owners {
		t.owner(found, &owners[i])
	}
	return nil
}

// owner shows one id on each mount.
func (t *quotaTable) owner(found []mount, o *owner) {
	t.title("Disk quotas for %s %s (%s %d):\n", o.kind, safe(o.name), o.word(), o.id)
	t.head("Filesystem")
	targets := t.f.verbose || t.f.ost != "" || t.f.mdt != ""
	for i := range found {
		dir := found[i].dir
		m := master{dir, masterTime}
		a, err := m.ask(virtual.QuotaQuery{About: virtual.QuotaOfID, Kind: o.kind, ID: o.id, Targets: targets})
		if err == nil {
			err = t.report(dir, o, &a.Reports[0])
		}
		if err != nil {
			t.s.fail(dir, err)
		}
	}
}

// report shows an id's usage, that of its targets if wanted, and what is to be said of it.
func (t *quotaTable) report(dir string, o *owner, r *virtual.QuotaReport) error {
	if t.f.ost != "" || t.f.mdt != "" {
		one, err := t.f.oneTarget(r.Targets)
		if err == nil {
			t.target(one)
			t.missing(dir, one.Missing)
		}
		return err
	}
	t.usage(safe(dir), r)
	if t.f.verbose {
		var bytes, inodes uint64
		for i := range r.Targets {
			t.target(&r.Targets[i])
			bytes, inodes = plus(bytes, r.Targets[i].GrantedBytes), plus(inodes, r.Targets[i].GrantedInodes)
		}
		t.s.printf("Total allocated inode limit: %d, total allocated block limit: %s\n", inodes, t.space(bytes))
	}
	l := &r.Limits
	if l.Default && l.BlockSoft|l.BlockHard != 0 && !t.f.quiet {
		t.s.printf("%s %d is using default block quota setting\n", o.word(), o.id)
	}
	if l.Default && l.InodeSoft|l.InodeHard != 0 && !t.f.quiet {
		t.s.printf("%s %d is using default file quota setting\n", o.word(), o.id)
	}
	t.missing(dir, r.Missing)
	return nil
}

// missing says what [ ] means.
func (t *quotaTable) missing(dir string, some bool) {
	if some {
		t.s.fail(dir, errors.New("a target did not answer: figures in [ ] may be too low or too high"))
	}
}

// oneTarget finds the target that -o or -m names.
func (f *quotaFlags) oneTarget(all []virtual.QuotaTarget) (*virtual.QuotaTarget, error) {
	kind, want := virtual.KindOST, f.ost
	if want == "" {
		kind, want = virtual.KindMDT, f.mdt
	}
	n, err := strconv.ParseUint(want, 10, 16)
	i := slices.IndexFunc(all, func(t virtual.QuotaTarget) bool {
		if err == nil {
			return strings.HasSuffix(t.Name, fmt.Sprintf("-%s%04x", kind, n))
		}
		return t.Name == strings.TrimSuffix(want, "_UUID") && strings.Contains(t.Name, "-"+kind)
	})
	if i < 0 {
		return nil, fmt.Errorf("there is no %s %s (lfs %ss lists them)", kind, safe(want), strings.ToLower(kind))
	}
	return &all[i], nil
}

// graces shows the grace times of a kind.
func (t *quotaTable) graces(found []mount, kind virtual.QuotaKind) error {
	for i := range found {
		m := master{found[i].dir, masterTime}
		a, err := m.ask(virtual.QuotaQuery{About: virtual.QuotaGrace, Kind: kind})
		if err != nil {
			t.s.fail(m.dir, err)
			continue
		}
		if len(found) > 1 {
			t.s.printf("%s: ", safe(m.dir))
		}
		t.s.printf("Block grace time: %s; Inode grace time: %s\n", graceText(a.BlockGrace), graceText(a.InodeGrace))
	}
	return nil
}

// defaults shows the limits of those that have none of their own.
func (t *quotaTable) defaults(found []mount, kind virtual.QuotaKind) error {
	t.title("Disk default %s quota:\n", kind)
	t.shown[cellSpace], t.shown[cellFiles] = false, false
	t.head("Filesystem")
	for i := range found {
		m := master{found[i].dir, masterTime}
		grace, err := m.ask(virtual.QuotaQuery{About: virtual.QuotaGrace, Kind: kind})
		var a *virtual.QuotaAnswer
		if err == nil {
			a, err = m.ask(virtual.QuotaQuery{About: virtual.QuotaDefault, Kind: kind})
		}
		if err != nil {
			t.s.fail(m.dir, err)
			continue
		}
		l := &a.Reports[0].Limits
		t.row(quotaRow{safe(m.dir), "", t.space(l.BlockSoft), t.space(l.BlockHard), graceText(grace.BlockGrace),
			"", count(l.InodeSoft), count(l.InodeHard), graceText(grace.InodeGrace)})
	}
	return nil
}

// list is the question for all ids of a kind, or those from -s to -e.
func (f *quotaFlags) list(kind virtual.QuotaKind) (virtual.QuotaQuery, error) {
	first, last := owner{}, owner{id: virtual.IDMax}
	var err error
	if f.first != "" {
		first, err = parseOwner(kind, f.first)
	}
	if f.last != "" && err == nil {
		last, err = parseOwner(kind, f.last)
	}
	if err == nil && first.id > last.id {
		err = usagef("-s %s is behind -e %s", safe(f.first), safe(f.last))
	}
	return virtual.QuotaQuery{About: virtual.QuotaList, Kind: kind, ID: first.id, Last: last.id, Targets: f.verbose}, err
}

// everybody shows all ids of a kind, page by page.
func (t *quotaTable) everybody(found []mount, q *virtual.QuotaQuery) {
	for i := range found {
		t.title("Disk quotas for all %s on %s:\n", q.Kind, safe(found[i].dir))
		t.head(q.Kind.String())
		if err := t.list(found[i].dir, *q); err != nil {
			t.s.fail(found[i].dir, err)
		}
	}
}

func (t *quotaTable) list(dir string, q virtual.QuotaQuery) error {
	m := master{dir, masterTime}
	missing := false
	for {
		a, err := m.ask(q)
		if err != nil {
			return err
		}
		names := map[uint32]string{}
		if !t.f.numeric && len(a.Reports) > 0 {
			ids := make([]uint32, len(a.Reports))
			for i := range a.Reports {
				ids[i] = a.Reports[i].ID
			}
			names = owners.Names(context.Background(), q.Kind, ids)
		}
		for i := range a.Reports {
			r := &a.Reports[i]
			t.usage(safe(cmp.Or(names[r.ID], count(uint64(r.ID)))), r)
			for j := range r.Targets {
				t.target(&r.Targets[j])
			}
			missing = missing || r.Missing
		}
		if !a.More {
			break
		}
		if a.Next <= q.ID || a.Next > q.Last {
			return fmt.Errorf("the mount's answer is damaged: a list from %d goes on with %d", q.ID, a.Next)
		}
		q.ID = a.Next
	}
	t.missing(dir, missing)
	return nil
}
