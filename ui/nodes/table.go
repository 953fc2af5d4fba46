package nodes

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/base/phrase"
)

// listCommand makes a command that prints what fetch returns, as a table under a heading with tabs, or as a JSON array.
func listCommand[T any](short, heading string, fetch func(*cobra.Command) ([]T, error), cells func(T) []string) *cobra.Command {
	asJSON := false
	c := &cobra.Command{
		Use: "list", Short: short, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			list, err := fetch(c)
			if err != nil {
				return err
			}
			if asJSON {
				return json.NewEncoder(c.OutOrStdout()).Encode(append([]T{}, list...))
			}
			w := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, heading)
			for _, item := range list {
				row := cells(item)
				for i, text := range row {
					row[i] = cmp.Or(phrase.Printable(text), "-")
				}
				fmt.Fprintln(w, strings.Join(row, "\t"))
			}
			return w.Flush()
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	return c
}

func yesNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}
