// TestCommandLineOfTheBaselineExists adds this file to package main of a source tree by a build overlay. The program then prints what users
// may type, one name in a line, including the aliases and hidden flags that no help text shows. Its arguments are candidates for mount options.
package main

import (
	"fmt"
	"os"
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/strakefs/strake/server/config"
)

func init() {
	for _, key := range config.Keys() {
		fmt.Printf("strake --%s\nstrake -%s\nenvironment %s\n", key.Name, key.Short, config.EnvName(key.Name))
		if key.Bare != "" {
			fmt.Printf("strake --%s alone means %s\n", key.Name, key.Bare)
		}
	}
	for _, word := range os.Args[1:] {
		if config.KnownMountOption(word) {
			fmt.Println("mount option", word)
		}
	}
	for _, tool := range tools() {
		printCommand("strake", tool)
	}
	os.Exit(0)
}

func printCommand(parent string, c *cobra.Command) {
	for _, name := range append([]string{c.Name()}, c.Aliases...) {
		path := parent + " " + name
		fmt.Println(path)
		printFlag := func(f *pflag.Flag) {
			fmt.Printf("%s --%s, needs a value: %t\n", path, f.Name, f.NoOptDefVal == "")
			if f.Shorthand != "" {
				fmt.Printf("%s -%s is --%s\n", path, f.Shorthand, f.Name)
			}
		}
		c.LocalFlags().VisitAll(printFlag)
		c.InheritedFlags().VisitAll(printFlag)
		if c.DisableFlagParsing && !c.HasLocalFlags() { // A command with its own parser lists its options in its help alone.
			for _, option := range regexp.MustCompile(`\s(-[a-z][a-z0-9-]+)`).FindAllStringSubmatch(c.Long, -1) {
				fmt.Println(path, option[1])
			}
		}
		for _, sub := range c.Commands() {
			printCommand(path, sub)
		}
	}
}
