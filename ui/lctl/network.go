package lctl

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/ui/param"
)

const (
	// loopbackNID is Lustre's name for this host. Here it stands for a process that uses no network.
	loopbackNID = "0@lo"
	pingTimeout = 5 * time.Second
)

func newListNIDs(h *host) *cobra.Command {
	return &cobra.Command{
		Use: "list_nids [all]", Short: "print the network addresses of this host's processes",
		Long: `list_nids prints HOST:PORT for each address of a server, as --mgs, mount and lctl ping take it. For a client, which has no port, it prints
the address that faces the MGS. 0@lo stands for a process that uses no network; with "all" it is always listed.`,
		ValidArgs: []string{"all"}, Args: cobra.OnlyValidArgs,
		RunE: run(h, func(s *session, args []string) error {
			nodes := s.ask(func(p *param.Process) ([]param.Node, error) { return p.Get("process.addresses", false) })
			if len(nodes) == 0 {
				return status.Errorf(status.NotSupport, "this host's processes are still starting, or are older than lctl; lctl dl -t shows their connections")
			}
			var nids []string
			for _, n := range nodes {
				nids = append(nids, strings.Fields(n.Text)...)
				if n.Text == "" || len(args) > 0 {
					nids = append(nids, loopbackNID)
				}
			}
			slices.Sort(nids)
			s.printf("%s\n", printable(strings.Join(slices.Compact(nids), "\n")))
			return nil
		}),
	}
}

func newPing(h *host) *cobra.Command {
	local := run(h, func(s *session, _ []string) error {
		s.printf("%s replies\n", loopbackNID)
		return nil
	})
	return &cobra.Command{
		Use: "ping HOST[:PORT][@tcp] [TIMEOUT]", Short: "check that a strake server replies at an address",
		Long: `ping needs no certificate, and no strake process on this host. TIMEOUT is in seconds or has a unit; the default is 5s.
Clients have no port, and cannot be pinged. 0@lo stands for the processes of this host.`,
		Example: "  lctl ping mds1\n  lctl ping 10.0.0.7:9882 1",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(c *cobra.Command, args []string) error {
			if args[0] == loopbackNID {
				return local(c, args)
			}
			address, err := config.ParseAddress(args[0])
			if err != nil {
				return err
			}
			timeout := pingTimeout
			if len(args) > 1 {
				if timeout, err = units.Duration(args[1], time.Second); err != nil {
					return err
				}
			}
			ctx, cancel := context.WithTimeout(c.Context(), timeout)
			defer cancel()
			began := time.Now()
			transport, err := ping(ctx, address)
			if err != nil {
				if time.Since(began) >= timeout || ctx.Err() != nil {
					err = fmt.Errorf("no reply within %v", timeout)
				}
				return fmt.Errorf("failed to ping %s: %s; lctl list_nids on a server prints its addresses", address, printable(err.Error()))
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s replies over %s in %.1f ms\n", address, transport, time.Since(began).Seconds()*1000)
			return err
		},
	}
}

// ping has a server reply without becoming its client. An open port would not do: the kernel accepts for a process that hangs.
func ping(ctx context.Context, address string) (transport string, err error) {
	if _, err = auth.Probe(ctx, address); err == nil {
		return "TLS", nil
	}
	conn, plainErr := rpc.DialStream(ctx, rpc.NewTCP(), address, "", "ping")
	if plainErr == nil {
		return "plain TCP", conn.Close()
	}
	if status.Of(plainErr) == status.WrongTarget { // No server has a target of that name.
		return "plain TCP", nil
	}
	return "", err
}
