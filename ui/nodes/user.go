package nodes

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/account"
	"github.com/strakefs/strake/ui/internal/manage"
	"github.com/strakefs/strake/ui/terminal"
)

const userAddLong = `add makes an account that is valid on the dashboard of the MDS and of all its replicas. Run it on the host of any of them.
A viewer reads the figures and /metrics. An admin does everything, and events name the account.

The password is asked for, or read from the input when that is no terminal. With --token the account gets a token in its place, which is
printed once. A program such as Prometheus sends it as "Authorization: Bearer TOKEN".`

// NewUserCommand returns strake user.
func NewUserCommand() *cobra.Command {
	h := new(home)
	role := ""
	withToken := false
	add := &cobra.Command{
		Use: "add NAME --role viewer|admin", Short: "make an account", Long: userAddLong, Args: oneArg,
		Example: "  strake user add alice --role admin\n  strake user add prometheus --role viewer --token > token",
		RunE: func(c *cobra.Command, args []string) error {
			if role == "" {
				return usage{errors.New("say what the account may do: --role viewer or --role admin")}
			}
			a := account.Account{Name: args[0], Role: account.Role(role)}
			if err := a.Check(); err != nil {
				return usage{err}
			}
			return h.giveSecret(c, manage.Request{Verb: manage.AddAccount, Account: a}, withToken)
		},
	}
	add.Flags().StringVar(&role, "role", "", "the `role`: viewer or admin")
	add.Flags().BoolVar(&withToken, "token", false, "print a token for a program, and ask for no password")
	renew := func(use, short string, token bool) *cobra.Command {
		return &cobra.Command{Use: use, Short: short, Args: oneArg, RunE: func(c *cobra.Command, args []string) error {
			return h.giveSecret(c, manage.Request{Verb: manage.SetSecrets, Account: account.Account{Name: args[0]}}, token)
		}}
	}
	remove := &cobra.Command{
		Use: "remove NAME", Short: "remove an account, and end its sessions", Args: oneArg,
		RunE: func(c *cobra.Command, args []string) error {
			if _, err := h.manage(c.Context(), manage.Request{Verb: manage.RemoveAccount, Account: account.Account{Name: args[0]}}); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "account %s is removed\n", args[0])
			return err
		},
	}
	fetch := func(c *cobra.Command) ([]account.Listed, error) {
		r, err := h.manage(c.Context(), manage.Request{Verb: manage.List})
		return r.Accounts, err
	}
	list := listCommand("show the accounts", "NAME\tROLE\tPASSWORD\tTOKEN", fetch, func(a account.Listed) []string {
		return []string{a.Name, string(a.Role), yesNo(a.HasPassword), yesNo(a.HasToken)}
	})
	return group("user", "manage the accounts of the dashboard", h, add, list, remove,
		renew("passwd NAME", "set an account's password, and end its sessions", false),
		renew("token NAME", "print a new token for an account, in place of its last", true))
}

// giveSecret makes a request with a new token or password for its account. Only the hash leaves this process.
func (h *home) giveSecret(c *cobra.Command, q manage.Request, withToken bool) error {
	preview := q
	preview.Preview = true
	if _, err := h.manage(c.Context(), preview); err != nil { // Nobody should type a password for a request that is refused.
		return err
	}
	said := q.Account.Name + " can log in with that password at the dashboards of the MDS and its replicas"
	if withToken {
		said, q.Account.TokenHash = account.NewToken()
	} else {
		password, err := terminal.AskSecret(c.InOrStdin(), c.ErrOrStderr(), "New password: ")
		if err != nil {
			return err
		}
		if q.Account.PasswordHash, err = account.HashPassword(password); err != nil {
			return err
		}
	}
	if _, err := h.manage(c.Context(), q); err != nil {
		return err
	}
	_, err := fmt.Fprintln(c.OutOrStdout(), said)
	return err
}
