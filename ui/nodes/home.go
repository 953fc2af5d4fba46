package nodes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/ui/internal/manage"
	"github.com/strakefs/strake/ui/param"
)

// A script may give an order right after it has started the MDS: appearTime is how long its socket is waited for, startTime its start.
const (
	appearTime = 2 * time.Second
	startTime  = time.Minute
)

var errNoHome = errors.New("run this on the host of an MDS while that is running, as root or, if another user has started it by hand, as that user")

// home says which process is meant, where a host has several with an MGS.
type home struct{ data, socket, fsname string }

func (h *home) flags(c *cobra.Command) {
	f := c.PersistentFlags()
	f.StringVar(&h.data, "data", "", "data `directory` of the running MDS, where this host has several")
	f.StringVar(&h.socket, "sock", "", "its parameter socket, a `path`")
	f.StringVar(&h.fsname, "fsname", "", "the `name` of its file system")
}

// sockets are those of the processes that fit, one for each group of replicas.
func (h *home) sockets(ctx context.Context) (found []string) {
	folders := param.Folders()
	if h.socket != "" {
		if info, err := os.Stat(h.socket); err != nil || !info.IsDir() {
			return []string{h.socket}
		}
		folders = []string{h.socket}
	}
	var fitting []*param.Process
	for _, path := range param.Sockets(folders) {
		if h.fsname != "" && param.Foreign(path, h.fsname) {
			continue
		}
		p, err := param.Dial(ctx, path)
		if err != nil {
			continue // If it is the one, the caller says that there is none.
		}
		if p.MGS && (h.fsname == "" || h.fsname == p.FSName) && (h.data == "" || slices.ContainsFunc(p.Data, h.isData)) {
			fitting = append(fitting, p)
		}
		_ = p.Close()
	}
	param.ChooseReplicas(fitting)
	for _, p := range fitting {
		if p.MGS {
			found = append(found, p.Path)
		}
	}
	return found
}

func (h *home) isData(dir string) bool {
	a, errA := os.Stat(h.data)
	b, errB := os.Stat(dir)
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// order gives an order to the one process that fits.
func (h *home) order(ctx context.Context, q auth.Order) (out auth.Outcome, err error) {
	err = h.atSocket(ctx, func(socket string) error {
		out, err = order(ctx, socket, q)
		return err
	})
	return out, err
}

// manage makes a request of the one process that fits.
func (h *home) manage(ctx context.Context, q manage.Request) (r manage.Reply, err error) {
	err = h.atSocket(ctx, func(socket string) error {
		p, err := dial(ctx, socket)
		if err != nil {
			return err
		}
		defer p.Close()
		r, err = p.Manage(q)
		return err
	})
	return r, err
}

// atSocket calls ask with the socket of the one process that fits, and again while that starts.
func (h *home) atSocket(ctx context.Context, ask func(socket string) error) (err error) {
	for began := time.Now(); ; {
		switch found := h.sockets(ctx); {
		case len(found) == 1:
			err = ask(found[0])
		case len(found) > 1:
			err = fmt.Errorf("%d processes of this host have an MGS (%s): say which with --data, --fsname or --sock", len(found), strings.Join(found, ", "))
		case h.data != "":
			err = fmt.Errorf("no process with an MGS in %s answers: %w", h.data, errNoHome)
		default:
			err = fmt.Errorf("no process with the MGS answers on this host: %w", errNoHome)
		}
		waited := time.Since(began)
		again := errors.Is(err, errNoHome) && waited < appearTime || status.Of(err) == status.NotConnected && waited < startTime
		if !again {
			return err
		}
		select {
		case <-time.After(50 * time.Millisecond): // A process that is not there yet cannot say when it is.
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func dial(ctx context.Context, socket string) (*param.Process, error) {
	p, err := param.Dial(ctx, socket)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", socket, err, errNoHome)
	}
	p.Patience = startTime
	return p, nil
}

func order(ctx context.Context, socket string, q auth.Order) (auth.Outcome, error) {
	p, err := dial(ctx, socket)
	if err != nil {
		return auth.Outcome{}, err
	}
	defer p.Close()
	return p.Order(q)
}

// borrow gets a tool's credential from the process of a socket; it is nil where that runs with --insecure.
func borrow(ctx context.Context, socket string) (*auth.Credential, error) {
	out, err := order(ctx, socket, auth.Order{Verb: auth.VerbTool})
	if err != nil || out.Secret == "" {
		return nil, err
	}
	return auth.ParseCredential([]byte(out.Secret))
}

func transportOf(c *auth.Credential) rpc.Transport {
	if c == nil {
		return rpc.NewTCP()
	}
	g := new(auth.Guard)
	g.SetCredential(c)
	return rpc.NewTLS(g)
}

// TransportAt reaches servers as the process of a socket does, which hosts the MGS.
func TransportAt(ctx context.Context, socket string) (rpc.Transport, error) {
	c, err := borrow(ctx, socket)
	if err != nil {
		return nil, err
	}
	return transportOf(c), nil
}

// Transport reaches the servers of a file system over TLS, if the MGS that answers at one of the addresses is a process of this host. Else it is nil.
func Transport(ctx context.Context, fsname string, mgs []string) rpc.Transport {
	own := map[auth.Pin]*auth.Credential{}
	for _, socket := range (&home{fsname: fsname}).sockets(ctx) {
		if c, _ := borrow(ctx, socket); c != nil { // One that fails may be any file system's.
			own[c.Pin()] = c
		}
	}
	if len(own) == 0 {
		return nil
	}
	for _, addr := range mgs {
		if pin, err := auth.Probe(ctx, addr); err == nil && own[pin] != nil {
			return transportOf(own[pin])
		}
	}
	return nil
}
