package lfs

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strakefs/strake/fs/layout"
)

// setstripeFlags are setstripe's flags as they were given; empty ones were not.
type setstripeFlags struct {
	// components are the flags that describe components, in their order.
	components []given
	// remove, add, del and set say what is done instead of giving a whole layout.
	remove, add, del, set bool
	id, flags             string
	mode, model, file     string
	domains               domainWarner
}

func newSetstripe() *cobra.Command {
	var f setstripeFlags
	c := &cobra.Command{
		Use:   "setstripe [-N[COUNT] | --ec K+M] [-E END] [-c COUNT] [-S SIZE] [-i INDEX | -o LIST] [-p POOL] ... PATH... | setstripe -d DIRECTORY...",
		Short: "create a file with a layout, set a directory's default layout, or change a file's components",
		Long: `setstripe sets how a file's bytes are spread over OSTs.

What PATH is decides what happens:
  nothing yet   an empty file is created with the layout
  a file        its layout is replaced, as long as nothing was ever written to it
  a directory      new files in it get the layout, and new directories inherit it; files that are there stay
                as they are

What is left out is taken from the file system's defaults: one stripe of 4 MiB on an OST that the
MDT chooses. A file gets fewer stripes than asked for when there are fewer OSTs.

With -E a layout has several components: the flags behind each -E are for the bytes up to its END,
and what is left out there is as in the component before. A component gets its objects when the
first byte is written to it, so a small file has those of the first one only. Without a component
up to eof a file cannot grow past the last END.

-N2 keeps two copies of the data and -N3 three; -N1 keeps one, whatever the default is. Without flags
about stripes or components the geometry is the one that PATH would have had anyway. See lfs mirror.

--ec K+M protects each K stripes by M parity objects, so that a file survives M failures. K is 2 to
16, M is 1 or 2, and K+M failure domains are needed. The data is written as M+1 mirrors, and coded once
it is cold. Without -E the first 16 MiB stay mirrored, and the rest is coded in components of 1 GiB or
more. With -E the code is for its component and the later ones, up to an --ec none.

--component-add puts components behind the last one of a file, --component-del takes the last ones
away with the data in them, --component-set changes their flags.`,
		Example: `  lfs setstripe -c 4 -S 1m /mnt/big          a new file on 4 OSTs, 1 MiB on each in turn
  lfs setstripe -c -1 /mnt/results           new files in this directory go over all OSTs
  lfs setstripe -o 3,1 /mnt/pair             a new file on OST 3, then OST 1
  lfs setstripe -E 64M -c 1 -E 1G -c 4 -E eof -c -1 /mnt/results
                                             the larger a file grows, the more OSTs it uses
  lfs setstripe -N2 /mnt/results             two copies of each new file in this directory
  lfs setstripe --ec 4+2 /mnt/archive        new files survive two failures in 1.5 times their size
  lfs setstripe --copy=/mnt/big /mnt/new     a new file with the layout of another
  lfs setstripe -d /mnt/results              this directory follows the file system's default again`,
	}
	f.define(c)
	c.RunE = run(1, -1, func(s *session, args []string) error {
		f.domains.session = s
		do, err := f.action()
		if err != nil {
			return err
		}
		s.each(args, do)
		return nil
	})
	return withMirrorCounts(c)
}

// describe makes the flags that say what layout is meant.
func (f *setstripeFlags) describe(fl *pflag.FlagSet) {
	f.describeMirrors(fl)
	fl.Var(componentFlag{codeFlag, &f.components}, codeFlag, "the erasure code `K+M`, such as 4+2; none: only mirrors")
	fl.StringVar(&f.model, "copy", "", "take the layout of this file or directory")
	fl.StringVarP(&f.file, "yaml", "y", "", "take the layout from this file, which lfs getstripe --yaml has written")
}

// describeMirrors makes the flags that describe mirrors and their components.
func (f *setstripeFlags) describeMirrors(fl *pflag.FlagSet) {
	fl.SetNormalizeFunc(shortForms)
	for _, x := range []struct{ name, short, help string }{
		{mirrorFlag, "N", "a `COUNT` of mirrors, as in -N2; the flags behind it are for these mirrors"},
		{mirrorFlagsFlag, "", "prefer: reads go to this mirror while it is in sync"},
		{endFlag, "E", "where a component ends, a multiple of 64K or eof; the flags behind it are for this component"},
		{countFlag, "c", "how many OSTs take turns; -1: every one there is, 0: as many as the file system says"},
		{overFlag, "C", "like -c, but an OST may have several turns of a round; -2: each has two, -3 three"},
		{sizeFlag, "S", "how much an OST gets in its turn, in steps of 64K; 0: what the file system says"},
		{indexFlag, "i", "whose turn comes first; -1 leaves that to the MDT"},
		{ostFlag, "o", "these OSTs and no others take turns, in this order, such as 0,3-5"},
		{poolFlag, "p", "only OSTs of this pool take turns; none: any may"},
		{patternFlag, "L", "raid0: OSTs take turns; mdt: a first component whose bytes stay on the MDT"},
		{stepFlag, "z", "let the component begin with so many bytes and grow by as many, to other OSTs when those it has run full"},
	} {
		fl.VarP(componentFlag{x.name, &f.components}, x.name, x.short, x.help)
	}
	fl.Lookup(mirrorFlag).NoOptDefVal = "1"
}

// define makes the flags of setstripe.
func (f *setstripeFlags) define(c *cobra.Command) {
	fl := c.Flags()
	f.describe(fl)
	fl.BoolVarP(&f.remove, "delete", "d", false, "delete a directory's default layout")
	fl.BoolVar(&f.add, "component-add", false, "add components behind the last one of a file")
	fl.BoolVar(&f.del, "component-del", false, "delete components of a file, from the last one on, with their data")
	fl.BoolVar(&f.set, "component-set", false, "change the flags of a component")
	fl.StringVarP(&f.id, "component-id", "I", "", "id of the component to delete or to change")
	fl.StringVarP(&f.flags, "component-flags", "F", "", "flags of components: of those to delete, such as ^init, or to set and (with ^) to clear")
	fl.StringVar(&f.mode, "mode", "", "permission bits of a file that is created, in octal; else by the umask")
	foreign := "layouts of other systems come with a later version"
	refuseFlags(c, []refusal{
		{"file", "f", true, noVictims}, {"no-verify", "", false, noVictims},
		{"foreign", "", false, foreign}, {"xattr", "x", true, foreign},
	})
}

// action is what the flags ask for, to be done with each path.
func (f *setstripeFlags) action() (func(path string) error, error) {
	if err := f.agree(); err != nil {
		return nil, err
	}
	switch {
	case f.remove:
		return deleteDefault, nil
	case f.del:
		return f.deletion()
	case f.set:
		return f.flagging()
	}
	plan, err := f.planner()
	if err != nil {
		return nil, err
	}
	if f.add {
		return func(path string) error { return addComponents(path, specsOf(f.components), &f.domains) }, nil
	}
	mode, err := parseMode(f.mode)
	if err != nil {
		return nil, err
	}
	return func(path string) error {
		l, err := plan(path)
		if err != nil {
			return err
		}
		if err := applyLayout(path, l, mode); err != nil {
			return err
		}
		f.domains.warn(path, l)
		return nil
	}, nil
}

// agree refuses flags that have no meaning together.
func (f *setstripeFlags) agree() error {
	var chosen string
	for _, x := range []struct {
		on                 bool
		name               string
		describes, chooses bool
	}{
		{on: f.remove, name: "-d"}, {on: f.copies(), name: "--copy or --yaml"},
		{on: f.add, name: "--component-add", describes: true},
		{on: f.del, name: "--component-del", chooses: true}, {on: f.set, name: "--component-set", chooses: true},
	} {
		switch {
		case !x.on:
			continue
		case chosen != "":
			return usagef("%s and %s exclude each other", chosen, x.name)
		case f.remove && len(f.components) > 0:
			return usagef("-d deletes a default layout and takes no other flag")
		case !x.describes && len(f.components) > 0:
			return usagef("%s takes no flag that describes a layout, such as -%s", x.name, shortOf(f.components[0].name))
		case !x.chooses && f.id+f.flags != "":
			return usagef("-I and --component-flags go with --component-del and --component-set only")
		}
		chosen = x.name
	}
	switch {
	case chosen == "" && f.id+f.flags != "":
		return usagef("-I and --component-flags go with --component-del and --component-set only")
	case f.mode != "" && (f.remove || f.add || f.del || f.set):
		return usagef("--mode is for a file that is created, and %s creates none", chosen)
	case slices.ContainsFunc(f.components, aboutMirrors) && slices.ContainsFunc(f.components, asksForCode):
		return usagef("--ec and -N exclude each other: a file with the code K+M has M+1 mirrors until it is coded")
	case f.add && slices.ContainsFunc(f.components, aboutMirrors):
		return usagef("--component-add takes no -N: new components get the file's mirrors")
	case f.add && !slices.ContainsFunc(f.components, func(g given) bool { return g.name == endFlag }):
		return usagef("--component-add wants -E: where the new component ends")
	}
	return nil
}

func (f *setstripeFlags) copies() bool { return f.model+f.file != "" }

// shortOf is the letter of a component's flag.
func shortOf(name string) string {
	return map[string]string{
		endFlag: "E", countFlag: "c", overFlag: "C", sizeFlag: "S", indexFlag: "i", ostFlag: "o", poolFlag: "p", patternFlag: "L", stepFlag: "z",
		mirrorFlag: "N", mirrorFlagsFlag: "-" + mirrorFlagsFlag, codeFlag: "-" + codeFlag,
	}[name]
}

// layout is the layout that the flags describe or point to.
func (f *setstripeFlags) layout() (*layout.Layout, error) {
	switch {
	case f.model != "" && f.file != "":
		return nil, usagef("--copy and --yaml exclude each other")
	case f.file != "":
		return readLayout(f.file)
	case f.model == "":
		return templateOf(specsOf(f.components), 0)
	}
	l, err := layoutOf(f.model)
	if err != nil {
		return nil, fmt.Errorf("--copy %s: %s", safe(f.model), reason(err))
	}
	t := templateLike(l)
	return &t, nil
}
