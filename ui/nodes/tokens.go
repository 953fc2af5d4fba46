package nodes

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/auth"
)

func newTokenList(h *home) *cobra.Command {
	fetch := func(c *cobra.Command) ([]auth.ListedToken, error) {
		out, err := h.order(c.Context(), auth.Order{Verb: auth.VerbTokens})
		return out.Tokens, err
	}
	return listCommand("show the tokens that are valid", "ID\tROLE\tROOT\tFOR\tEXPIRES\tJOINED\tMADE BY", fetch, func(t auth.ListedToken) []string {
		return []string{t.ID, t.Roles, yesNo(t.Root), cmp.Or(t.Name, "any"), t.Expires.UTC().Format(time.RFC3339), strings.Join(t.Joined, ","), t.By}
	})
}

func newTokenRevoke(h *home) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID|TOKEN", Short: "withdraw a token before it expires", Args: oneArg,
		Long: `revoke withdraws a token, which is given by the ID that strake token list shows, or as it is. Nodes that have joined with it stay:
the command names them, and strake node revoke cuts them off.`,
		RunE: func(c *cobra.Command, args []string) error {
			id := args[0]
			if t, err := auth.ParseToken(id); err == nil {
				id = auth.TokenID(auth.Digest(t.Secret[:]))
			}
			out, err := h.order(c.Context(), auth.Order{Verb: auth.VerbRevokeToken, Name: id})
			for _, t := range out.Tokens {
				fmt.Fprintf(c.OutOrStdout(), "token %s is revoked\n", t.ID)
				if len(t.Joined) > 0 {
					fmt.Fprintf(c.OutOrStdout(), "these nodes have joined with it, and stay: %s\n", strings.Join(t.Joined, ", "))
				}
			}
			return err
		},
	}
}
