package nodes

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/terminal"
)

const createLong = `create prints a token, and nothing else. Run it on the host of the MDS, or of any of its replicas, while that is running.

  mds1#  strake token create --role oss
  oss1#  strake --role=oss --data /srv/ost0 --mgs mds1 --token strake1_...

Any number of nodes can join with a token until it expires; with --name, one. A node needs it once: it gets a certificate, keeps it
and renews it. Treat a token as a password.

A token with the role mds adds a replica of the MDT. It hands over all metadata and the key of the certificate authority, which
stays valid until strake key replaces it, so give it a short --ttl. Three replicas survive the loss of one; two survive nothing.

  mds1#  strake token create --role mds
  mds2#  strake --role=mds --replica --data /srv/mdt --mgs mds1 --token strake1_...`

// replicaHint follows a token with the role mds, on a terminal only: scripts take all output for the token.
const replicaHint = `This token hands over all metadata and the key of the certificate authority. To add a replica, run on its host:
  strake --role=mds --replica --data DIR --mgs THIS_HOST --token TOKEN`

const revokeLong = `revoke cuts a node off: every server closes its connections, evicts it and refuses it from now on. What it had not written back
is lost, and targets that it served are away until their server joins again. The tokens that it has used are withdrawn.

The command returns when the servers have confirmed, and names those that have not: they follow when they reach the MGS.`

// usage is an error of the command line.
type usage struct{ error }

// ExitCode is the status that the process ends with.
func (usage) ExitCode() int { return 2 }

// oneArg accepts one word.
func oneArg(c *cobra.Command, args []string) error {
	if len(args) != 1 {
		return usage{fmt.Errorf("usage: %s", c.UseLine())}
	}
	return nil
}

// group makes a command that only has others.
func group(use, short string, h *home, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	h.flags(c)
	c.AddCommand(verbs...)
	return c
}

// NewTokenCommand returns strake token.
func NewTokenCommand() *cobra.Command {
	h, q, roles := new(home), auth.Order{Verb: auth.VerbToken}, ""
	create := &cobra.Command{
		Use: "create --role ROLE", Short: "print a token with which nodes join", Long: createLong, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if q.Roles, err = rpc.ParseRoles(roles); err != nil {
				return usage{fmt.Errorf("--role: %w", err)}
			}
			if q.TTL <= 0 {
				return usage{fmt.Errorf("--ttl: %v; want more than 0", q.TTL)}
			}
			out, err := h.order(c.Context(), q)
			if err == nil {
				_, err = fmt.Fprintln(c.OutOrStdout(), out.Secret)
			}
			if err == nil && q.Roles&rpc.RoleMDS != 0 && terminal.Is(c.ErrOrStderr()) {
				fmt.Fprintln(c.ErrOrStderr(), replicaHint)
			}
			return err
		},
	}
	f := create.Flags()
	f.StringVar(&roles, "role", "", "the `role` that a node may have: client, oss or mds (a replica); oss,client for a process that is both")
	f.Var(units.NewDurationFlag(&q.TTL, time.Hour), "ttl", "how long nodes can join with it")
	f.BoolVar(&q.Root, "root", false, "root on the client is root in the file system")
	f.StringVar(&q.Name, "name", "", "for one node only, which gets this `name`")
	return group("token", "make tokens with which nodes join", h, create, newTokenList(h), newTokenRevoke(h))
}

// NewNodeCommand returns strake node.
func NewNodeCommand() *cobra.Command {
	h, asJSON := new(home), false
	list := &cobra.Command{
		Use: "list", Short: "show the nodes that have joined", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			out, err := h.order(c.Context(), auth.Order{Verb: auth.VerbList})
			if err != nil {
				return err
			}
			if asJSON {
				return json.NewEncoder(c.OutOrStdout()).Encode(out.Nodes)
			}
			return printNodes(c.OutOrStdout(), out.Nodes)
		},
	}
	list.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	revoke := &cobra.Command{
		Use: "revoke NAME|ID", Short: "cut a node off, at once and for good", Long: revokeLong, Args: oneArg,
		RunE: func(c *cobra.Command, args []string) error {
			out, err := h.order(c.Context(), auth.Order{Verb: auth.VerbRevoke, Name: args[0]})
			for _, n := range out.Nodes {
				fmt.Fprintf(c.OutOrStdout(), "node %s (%s) is revoked\n", n.Name, n.ID)
				all, _ := h.order(c.Context(), auth.Order{Verb: auth.VerbList}) // The revocation holds without the warning.
				if names := neighbours(n, all.Nodes); len(names) > 0 {
					fmt.Fprintf(c.ErrOrStderr(), "warning: %s has also joined as %s: revoke each to cut the machine off\n", n.Address, strings.Join(names, ", "))
				}
			}
			if len(out.Untold) > 0 {
				fmt.Fprintf(c.ErrOrStderr(), "warning: not confirmed by %s: their servers follow when they reach the MGS\n", strings.Join(out.Untold, ", "))
			}
			return err
		},
	}
	release := &cobra.Command{
		Use: "release TARGET", Short: "let another node serve a stopped target, whose disk has moved", Args: oneArg,
		RunE: func(c *cobra.Command, args []string) error {
			_, err := h.order(c.Context(), auth.Order{Verb: auth.VerbRelease, Name: args[0]})
			if err == nil {
				fmt.Fprintf(c.OutOrStdout(), "%s goes to the next node that starts with its data folder\n", args[0])
			}
			return err
		},
	}
	return group("node", "list and revoke the nodes of a file system", h, list, revoke, release)
}

// neighbours names the nodes as which the host of a revoked one still gets in. An expired one does: it can renew.
func neighbours(revoked auth.Node, all []auth.Node) (names []string) {
	for _, n := range all {
		if n.Address != "" && n.Address == revoked.Address && n.State != "revoked" {
			names = append(names, n.Name)
		}
	}
	return names
}

func printNodes(to io.Writer, list []auth.Node) error {
	w := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tROLE\tSTATE\tROOT\tADDRESS\tEXPIRES\tID\tTARGETS")
	for _, n := range list {
		root, expires := "no", "-"
		if n.Root || n.ServerHost {
			root = "yes"
		}
		if !n.Expires.IsZero() {
			expires = n.Expires.UTC().Format(time.RFC3339)
		}
		id := n.ID
		if n.Replica != 0 {
			id = fmt.Sprintf("%s.%d", n.ID, n.Replica)
		}
		fmt.Fprintln(w, strings.Join([]string{n.Name, n.Roles, n.State, root, cmp.Or(n.Address, "-"), expires, id, cmp.Or(strings.Join(n.Targets, ","), "-")}, "\t"))
	}
	return w.Flush()
}
