package cli

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/strakefs/strake/internal/base/phrase"
)

// This file looks for the mistakes in a command line that cobra would blame on something else, or would pass over.

// resolve finds the command that the arguments name, and returns them with "help" turned into its flag.
// cobra parses the flags of a mistyped command as its parent's, and would report the first of those.
func resolve(root *cobra.Command, args []string) (_ []string, err error) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd(args...)
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		return args, nil
	}
	c, rest, _ := root.Find(args) // Its error is about an unknown command.
	word := firstWord(c, rest)
	helpFollows := word == "help" && !takesOperands(c)
	if c.Name() == "help" || helpFollows {
		i := slices.Index(args, "help")
		return resolve(root, slices.Concat(args[:i], args[i+1:], []string{"--help"}))
	}
	if c.HasSubCommands() && word != "" {
		return nil, usageError{unknownCommand(c, word, rest)}
	}
	return args, checkRepeats(c, rest)
}

// takesOperands reports whether a command's usage line has more than its name and optional flags.
func takesOperands(c *cobra.Command) bool {
	words := strings.Fields(regexp.MustCompile(`\[-[^]]*]`).ReplaceAllString(c.Use, ""))
	return !c.HasSubCommands() && len(words) > 1
}

// scan calls visit for each flag of a command in args, and sets none. It ends at the first mistake, and returns the other words up to there.
func scan(c *cobra.Command, args []string, visit func(f *pflag.Flag, value string)) (words []string) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.SetNormalizeFunc(c.Flags().GetNormalizeFunc())
	flags.AddFlagSet(c.LocalFlags())
	flags.AddFlagSet(c.InheritedFlags())
	_ = flags.ParseAll(args, func(f *pflag.Flag, value string) error { // The command's own parser reports the mistake.
		visit(f, value)
		return nil
	})
	return flags.Args()
}

func firstWord(c *cobra.Command, args []string) string {
	if words := scan(c, args, func(*pflag.Flag, string) {}); len(words) > 0 {
		return words[0]
	}
	return ""
}

func unknownCommand(c *cobra.Command, word string, args []string) error {
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	advice := "see " + c.CommandPath() + " --help"
	if i := slices.Index(args, word); i > 0 && args[i-1] == "--insecure" {
		advice = "a value of --insecure is written with '='"
	} else if meant := meantCommand(word, names); meant != "" {
		advice = "did you mean " + meant + "?"
	} else if tool := toolWith(c, word); tool != nil {
		advice = "did you mean " + tool.CommandPath() + " " + word + "?"
	}
	return fmt.Errorf("unknown command %q for %q; %s", word, c.CommandPath(), advice)
}

// meantCommand also knows the verbs that mean the same, as in snapshot_delete for snapshot_destroy.
func meantCommand(word string, names []string) string {
	at := strings.LastIndexAny(word, "_-") + 1
	noun, verb := strings.ReplaceAll(word[:at], "-", "_"), word[at:]
	for _, same := range [][]string{{"add", "create", "new"}, {"remove", "rm", "del", "delete", "destroy", "revoke"}, {"list", "ls", "show", "status"}} {
		i := slices.IndexFunc(same, func(other string) bool { return slices.Contains(names, noun+other) })
		if i >= 0 && slices.Contains(same, verb) {
			return noun + same[i]
		}
	}
	return phrase.Nearest(word, names)
}

// toolWith returns the first command below c that has one of this name, or nil.
func toolWith(c *cobra.Command, name string) *cobra.Command {
	for _, tool := range c.Commands() {
		if slices.ContainsFunc(tool.Commands(), func(sub *cobra.Command) bool { return sub.Name() == name && !sub.Hidden }) {
			return tool
		}
	}
	return nil
}

// checkRepeats refuses two values for a flag that keeps one. A server only warns, since its unit must still start after an upgrade.
func checkRepeats(c *cobra.Command, args []string) (err error) {
	given := map[string]string{}
	scan(c, args, func(f *pflag.Flag, value string) {
		before, repeated := given[f.Name]
		given[f.Name] = value
		if !repeated || before == value {
			return
		}
		setting, isSetting := f.Value.(interface{ KeepsAll() bool })
		drops := keepsOne(f.Value)
		if isSetting {
			drops = !setting.KeepsAll()
		}
		if drops && isSetting && c.Name() != "install" {
			c.PrintErrf("strake: warning: --%s is given more than once, and only its last value counts\n", f.Name)
		} else if drops && err == nil {
			err = usageError{fmt.Errorf("--%s is given more than once, and takes one value; see %s --help", f.Name, c.CommandPath())}
		}
	})
	return err
}

// keepsOne reports whether a flag's value is a single number, switch or text, which a second use would replace.
func keepsOne(v pflag.Value) bool {
	kind := reflect.Indirect(reflect.ValueOf(v)).Kind()
	isScalar := kind <= reflect.Float64 || kind == reflect.String
	isReplaced := isScalar && v.Type() != "count"
	return isReplaced || v.Type() == "duration"
}

// flagError adds the nearest flag to the error about an unknown one.
func flagError(c *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok && unknown.GetSpecifiedShortnames() == "" {
		var names []string
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				names = append(names, f.Name)
			}
		})
		if meant := phrase.Nearest(unknown.GetSpecifiedName(), names); meant != "" {
			return usageError{fmt.Errorf("%w; did you mean --%s?", err, meant)}
		}
	}
	return usageError{fmt.Errorf("%w; see %s --help", err, c.CommandPath())}
}
