package lctl

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/ui/param"
)

// poolVerb is a verb that changes a pool.
type poolVerb struct {
	name, verb string
	short      string
	// done is what is printed, by pool or by OST and pool.
	done string
	osts bool
}

// newPools makes the verbs that make, change and list pools.
func newPools(h *host) []*cobra.Command {
	verbs := []poolVerb{
		{"pool_new", "new", "make a pool of OSTs", "Pool %s created\n", false},
		{"pool_add", "add", "add OSTs to a pool", "OST %s added to pool %s\n", true},
		{"pool_remove", "remove", "remove OSTs from a pool", "OST %s removed from pool %s\n", true},
		{"pool_destroy", "destroy", "destroy a pool that has no OSTs any more", "Pool %s destroyed\n", false},
	}
	out := []*cobra.Command{{
		Use: "pool_list FSNAME | FSNAME.POOL", Short: "list the pools of a file system, or the OSTs of a pool",
		Long: `pool_list shows what the processes of this host know of a file system's pools: those of its metadata servers and its mounts.
lfs pool_list does the same for a mount.`,
		Example: "  lctl pool_list strake\n  lctl pool_list strake.flash",
		RunE:    run(h, (*session).listPools),
	}}
	for _, v := range verbs {
		use, example := v.name+" FSNAME.POOL", "  lctl "+v.name+" strake.flash"
		if v.osts {
			use, example = use+" OST ...", "  lctl "+v.name+" strake.flash OST0004\n  lctl "+v.name+" strake.flash 'OST[0-3,8-f/2]'\n  lctl "+v.name+" strake.flash strake-OST0004_UUID"
		}
		out = append(out, &cobra.Command{
			Use: use, Short: v.short, Example: example,
			Long: v.name + ` is run on the node of the MGS, which keeps the pools. New files in a directory whose layout names a pool go to its OSTs, those that are
there stay where they are. A pool is named FSNAME.POOL; POOL has up to 15 letters, digits, _ and -.

An OST is named by its index in hexadecimal digits, OST0010, or several by a list of indices and ranges, which may have a step: 'OST[0-3,8-f/2]'. FSNAME- in front
and _UUID behind may be there.`,
			RunE: run(h, func(s *session, args []string) error { return s.changePool(v, args) }),
		})
	}
	return out
}

// poolName splits FSNAME.POOL.
func poolName(text string) (fsname, pool string, err error) {
	fsname, pool, ok := strings.Cut(text, ".")
	if !ok || fsname == "" || pool == "" {
		return "", "", usagef("'%s' names no pool; write FSNAME.POOL", text)
	}
	return fsname, pool, nil
}

func (s *session) changePool(v poolVerb, args []string) error {
	if len(args) == 0 || v.osts && len(args) == 1 || !v.osts && len(args) > 1 {
		return usagef("a wrong number of arguments; see lctl %s --help", v.name)
	}
	fsname, pool, err := poolName(args[0])
	if err != nil {
		return err
	}
	var osts []uint32
	for _, a := range args[1:] {
		if osts, err = appendOSTs(osts, fsname, a); err != nil {
			return err
		}
	}
	s.of(fsname)
	mgs, err := s.mgs()
	if err != nil {
		return err
	}
	nodes, err := mgs.ChangePool(v.verb, pool, osts)
	if err != nil {
		return err
	}
	for i, n := range nodes {
		if n.Err != nil {
			s.fail(codeOf(n.Err), "%v", n.Err)
			continue
		}
		s.printf(v.done, ostName(fsname, osts[i]), args[0])
	}
	if !v.osts {
		s.printf(v.done, args[0])
	}
	return nil
}

// of leaves only the processes of a file system to be asked.
func (s *session) of(fsname string) {
	s.procs = slices.DeleteFunc(s.procs, func(p *param.Process) bool { return p.FSName != fsname })
}

// ostName is an OST as the field's tools name it.
func ostName(fsname string, index uint32) string {
	return fmt.Sprintf("%s-OST%04x_UUID", fsname, index)
}

// ostsMax bounds what one command names: more than a file system can have.
const ostsMax = 4096

// appendOSTs reads [FSNAME-]OSTnnnn[_UUID] or [FSNAME-]OST[list][_UUID]; indices are hexadecimal, as in the names of targets.
func appendOSTs(osts []uint32, fsname, text string) ([]uint32, error) {
	bad := func(why string) ([]uint32, error) {
		return nil, usagef("'%s' names no OST: %s; write OST0004 or 'OST[0-3,8-f/2]'", text, why)
	}
	list, ok := strings.CutPrefix(strings.TrimPrefix(strings.TrimSuffix(text, "_UUID"), fsname+"-"), "OST")
	if !ok {
		return bad("it does not begin with OST or " + fsname + "-OST")
	}
	inner, many := strings.CutPrefix(list, "[")
	if many {
		if inner, ok = strings.CutSuffix(inner, "]"); !ok {
			return bad("a ] is missing")
		}
	}
	for item := range strings.SplitSeq(inner, ",") {
		span, stepText, stepped := strings.Cut(item, "/")
		firstText, lastText, ranged := strings.Cut(span, "-")
		first, err := strconv.ParseUint(firstText, 16, 16)
		last, step := first, uint64(1)
		if err == nil && ranged {
			last, err = strconv.ParseUint(lastText, 16, 16)
		}
		if err == nil && stepped {
			step, err = strconv.ParseUint(stepText, 10, 16)
		}
		switch {
		case err != nil || last < first || step == 0 || stepped && !ranged || ranged && !many:
			return bad(strconv.Quote(item) + " is no index and no range of them")
		case uint64(len(osts))+(last-first)/step >= ostsMax:
			return bad("that is more than a file system can have")
		}
		for i := first; i <= last; i += step {
			osts = append(osts, uint32(i))
		}
	}
	return osts, nil
}

// poolLists are where processes show the pools that they know: metadata targets and mounts.
const poolLists = "{lod,lov}.*.pools."

func (s *session) listPools(args []string) error {
	if len(args) != 1 {
		return usagef("name a file system, or a pool as FSNAME.POOL")
	}
	fsname, pool, one := strings.Cut(args[0], ".")
	s.of(fsname)
	if len(s.procs) == 0 {
		return status.Errorf(status.NoDevice, "no process of this host belongs to file system %q", fsname)
	}
	pattern := poolLists + "*"
	if one {
		if err := layout.CheckPoolName(pool); err != nil {
			return err
		}
		pattern = poolLists + pool
	}
	failed := s.code
	nodes := union(s.ask(func(p *param.Process) ([]param.Node, error) { return p.Get(pattern, false) }))
	if len(nodes) == 0 && s.code != failed {
		return nil // it has been said
	}
	if one {
		if len(nodes) == 0 {
			return status.Errorf(status.NotExist, "pool %s not found", args[0])
		}
		s.printf("Pool: %s\n%s", args[0], printable(nodes[0].Text)) // lod is in front of lov, and hears first
		if nodes[0].Text != "" {
			s.printf("\n")
		}
		return nil
	}
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name[strings.LastIndexByte(n.Name, '.')+1:])
	}
	slices.Sort(names)
	s.printf("Pools from %s:\n", fsname)
	for _, name := range slices.Compact(names) {
		s.printf("%s.%s\n", fsname, printable(name))
	}
	return nil
}
