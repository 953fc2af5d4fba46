package lacking

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

type usageError struct{ error }

// ExitCode is that of any unknown command.
func (usageError) ExitCode() int { return 2 }

// Add gives parent hidden commands that fail with advice, whatever their flags. A key of advice has names with blanks between them.
func Add(parent *cobra.Command, advice map[string]string) {
	for names, instead := range advice {
		for name := range strings.FieldsSeq(names) {
			err := usageError{fmt.Errorf("%s is a Lustre command that strake does not have: %s", name, instead)}
			parent.AddCommand(&cobra.Command{
				Use: name, Short: err.Error(), Hidden: true, DisableFlagParsing: true,
				RunE: func(*cobra.Command, []string) error { return err },
			})
		}
	}
}
