package lfs

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// otherNames are second names that the field's tool has for long flags.
var otherNames = map[string]string{"ext-size": "extension-size", "obd": "ost", "mdt": "mdt-index", "ost-list": "ost"}

// shortForms makes second names of flags the first ones: --comp-end is --component-end.
func shortForms(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	if rest, short := strings.CutPrefix(name, "comp-"); short {
		return pflag.NormalizedName("component-" + rest)
	}
	if first, has := otherNames[name]; has {
		return pflag.NormalizedName(first)
	}
	return pflag.NormalizedName(name)
}

// attached makes a verb take the arguments of some one-letter flags as the field's tool does where they may be left out: right behind the letter, as in
// -I2. pflag knows that of long flags only, so it is given --component-id=2.
func attached(c *cobra.Command, letters string) *cobra.Command {
	return respelled(c, func(args []string) []string { return spellOut(c.Flags(), letters, args) })
}

// respelled lets a verb's flags be parsed after spell has changed them.
func respelled(c *cobra.Command, spell func(args []string) []string) *cobra.Command {
	run := c.RunE
	c.DisableFlagParsing = true
	c.RunE = func(c *cobra.Command, args []string) error {
		c.DisableFlagParsing = false
		if err := c.ParseFlags(spell(args)); err != nil {
			return c.FlagErrorFunc()(c, err)
		}
		if help, err := c.Flags().GetBool("help"); err != nil || help {
			return pflag.ErrHelp
		}
		return run(c, c.Flags().Args())
	}
	return c
}

// ownerBehind takes numbers that stand right behind -u, -g or -p, which have their owner as the next argument: -u1000.
func ownerBehind(args []string) []string {
	out := make([]string, 0, len(args)+1)
	for i, a := range args {
		if a == "--" {
			return append(out, args[i:]...)
		}
		if letters := strings.TrimRight(a, "0123456789"); letters != a && len(letters) > 1 && letters[0] == '-' && letters[1] != '-' &&
			strings.IndexByte("ugp", letters[len(letters)-1]) >= 0 {
			out = append(out, letters, a[len(letters):])
			continue
		}
		out = append(out, a)
	}
	return out
}

// spellOut writes flags among letters that have an argument with their long names.
func spellOut(fs *pflag.FlagSet, letters string, args []string) []string {
	out := make([]string, 0, len(args)+1)
	for i, a := range args {
		if a == "--" {
			return append(out, args[i:]...)
		}
		letter := attachedAt(fs, letters, a)
		if letter == 0 {
			out = append(out, a)
			continue
		}
		if letter > 1 {
			out = append(out, a[:letter])
		}
		out = append(out, "--"+fs.ShorthandLookup(a[letter:letter+1]).Name+"="+a[letter+1:])
	}
	return out
}

// attachedAt finds the letter in a group of flags such as -vI2 that has its argument right behind it, 0 if there is none.
func attachedAt(fs *pflag.FlagSet, letters, arg string) int {
	if !strings.HasPrefix(arg, "-") || strings.HasPrefix(arg, "--") {
		return 0
	}
	for i := 1; i+1 < len(arg); i++ {
		f := fs.ShorthandLookup(arg[i : i+1])
		switch {
		case f == nil, f.NoOptDefVal == "": // nobody's, or it takes what follows
			return 0
		case strings.IndexByte(letters, arg[i]) >= 0 && strings.IndexByte("0123456789+-", arg[i+1]) >= 0:
			return i
		}
	}
	return 0
}

// withMirrorCounts is attached for -N. It keeps -N=2 apart from -N2, and takes the count of "-N 2" too, which would otherwise name a file 2.
func withMirrorCounts(c *cobra.Command) *cobra.Command {
	return respelled(c, func(args []string) []string {
		args = slices.Clone(args)
		for i := 0; i < len(args) && args[i] != "--"; i++ {
			bare := args[i] == "-N" || args[i] == "--"+mirrorFlag
			if before, count, total := strings.Cut(args[i], "N="); total && before == "-" {
				args[i] = "--" + mirrorFlag + "==" + count
			} else if total && strings.HasPrefix(before, "-") && attachedAt(c.Flags(), "N", before+"N1") > 0 {
				args = slices.Replace(args, i, i+1, before, "-N="+count)
			} else if bare && i+2 < len(args) && len(args[i+1]) == 1 && strings.Contains("0123456789", args[i+1]) {
				args = slices.Replace(args, i, i+2, "-N"+args[i+1])
			}
		}
		return spellOut(c.Flags(), "N", args)
	})
}
