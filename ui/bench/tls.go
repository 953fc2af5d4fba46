package bench

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"
)

type tlsKey struct{}

// addTLSFlag gives every experiment --tls. It travels in the context: only the start of processes and the report's head look at it.
func addTLSFlag(cmd *cobra.Command) {
	on := cmd.PersistentFlags().Bool("tls", false, "the processes that are started join with a token and speak TLS (default: --insecure)")
	cmd.PersistentPreRun = func(c *cobra.Command, _ []string) { c.SetContext(context.WithValue(c.Context(), tlsKey{}, *on)) }
}

func overTLS(ctx context.Context) bool { return ctx.Value(tlsKey{}) == true }

// joinFlags are those with which servers and clients join the MDS of a data folder.
func joinFlags(ctx context.Context, binary, mdt, certs string) ([]string, error) {
	token, err := createToken(ctx, binary, mdt, "--role=oss,client", "--root")
	return []string{"--token", token, "--cert-dir", certs}, err
}

func createToken(ctx context.Context, binary, mdt string, flags ...string) (string, error) {
	out, err := exec.CommandContext(ctx, binary, append([]string{"token", "create", "--data", mdt}, flags...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("bench: token create: %w: %s", err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
