package suite

import (
	"slices"
	"strings"

	"github.com/strakefs/strake/ui/lctl"
)

// getParamHere runs lctl get_param of this tree in the test's process. Tests poll parameters thousands of times, and starting the binary
// costs many times as much as the request. ok is false for another verb and after an error: the caller then runs the binary, whose exit status counts.
// A soak run always uses the binary.
func getParamHere(args []string) (out string, ok bool) {
	if soak() || !slices.Contains(args, "get_param") {
		return "", false
	}
	var text strings.Builder
	command := lctl.NewCommand("")
	command.SetArgs(args)
	command.SetOut(&text)
	command.SetErr(&text)
	err := command.Execute()
	return text.String(), err == nil
}
