package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// Upgrader upgrades data folders, or with dry only looks at them, and says of each which format it had and what changes.
type Upgrader func(dirs []string, dry bool, say func(dir string, found uint64, changes []string)) error

// NewUpgrade returns the upgrade command.
func NewUpgrade(upgrade Upgrader) *cobra.Command {
	var dirs []string
	var dry bool
	c := &cobra.Command{
		Use:   "upgrade --data DIR... [--dry-run]",
		Short: "say what this version changes in older data directories, and change it",
		Long: `upgrade brings the data directories of stopped targets to the on-disk format of this program. A start does the same by itself.
Afterwards older programs refuse the directories, and there is no way back: ask with --dry-run first. A directory of a newer
format is refused, and then none is changed.`,
		Example: "  strake upgrade --data /srv/strake --dry-run",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(dirs) == 0 {
				return usageError{errors.New("give --data DIR; see strake upgrade --help")}
			}
			var out strings.Builder
			err := upgrade(dirs, dry, func(dir string, found uint64, changes []string) {
				what := "upgraded; older programs refuse it now"
				if len(changes) == 0 {
					what = "nothing to change"
				} else if dry {
					what = "a start will upgrade it; older programs refuse it then"
				}
				fmt.Fprintf(&out, "%s: format %d: %s\n", dir, found, what)
				for _, change := range changes {
					fmt.Fprintf(&out, "  %s\n", change)
				}
			})
			_, bad := fmt.Fprint(cmd.OutOrStdout(), out.String())
			return errors.Join(err, bad)
		},
	}
	c.Flags().StringArrayVar(&dirs, "data", nil, "a target's data directory `DIR`, or one that holds mdt0, ost0, ...; again and again for several")
	c.Flags().BoolVarP(&dry, "dry-run", "n", false, "say what would change, and change nothing")
	return c
}
