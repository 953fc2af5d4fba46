package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/ui/terminal"
)

const passwdLong = `passwd sets the password with which people log in to the dashboard of the process that has this data directory; it counts at once. The
token in the file admin.token there goes on working, for scripts. The password is asked for, or read from the input when that is no terminal.`

// NewPasswd returns the passwd command. set keeps a password in a data folder; file is the name of what every such folder has.
func NewPasswd(file string, set func(dir, password string) error) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use: "passwd --data DIR", Short: "set the dashboard's password", Long: passwdLong,
		Example: "  strake passwd --data /srv/mdt\n  strake passwd --data /srv/mdt < password",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 || dir == "" {
				return usageError{errors.New("a data folder is needed; see strake passwd --help")}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			folder, err := secretFolder(dir, file)
			if err != nil {
				return err
			}
			password, err := terminal.AskSecret(cmd.InOrStdin(), cmd.ErrOrStderr(), "New password: ")
			if err != nil {
				return fmt.Errorf("passwd: %w", err)
			}
			if err := set(folder, password); err != nil {
				return fmt.Errorf("passwd: %w", err)
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "The dashboard takes the new password.")
			return err
		},
	}
	c.Flags().StringVar(&dir, "data", "", "the data directory, as the node has it")
	return c
}

// secretFolder finds the folder that has the token: dir, or the first target's in it.
func secretFolder(dir, file string) (string, error) {
	if _, err := os.Stat(filepath.Join(dir, file)); err == nil {
		return dir, nil
	}
	// The pattern is malformed for folders with brackets in their names only; then there is no match.
	found, _ := filepath.Glob(filepath.Join(dir, "*", file))
	if len(found) == 0 {
		return "", fmt.Errorf("%s has no %s: is it the data folder, and was its process started?", dir, file)
	}
	return filepath.Dir(found[0]), nil
}
