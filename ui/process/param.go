package process

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/ui/param"
)

// startParam opens the parameter socket, before there is anything to show. A process whose socket cannot be made works,
// unseen by lctl.
func (p *Process) startParam() {
	o := param.Options{
		Registry: p.stats, Role: p.cfg.Roles.String(), FSName: p.cfg.FSName, Version: p.version, PID: p.worker.PID, Log: p.log,
	}
	if p.cfg.HostMGS {
		o.Permanent, o.Pool, o.Tunnel = p.setPermanent, p.changePool, p.tunnel
		o.Obey, o.Manage, o.Group = p.obey, p.manage, group{p}
		o.Snapshots = p.askSnapshots
	}
	for _, t := range p.cfg.Targets {
		o.Data = append(o.Data, p.prober.Resolved(t.Dir))
	}
	if p.cfg.Base != "" {
		o.Data = append(o.Data, kernelPath(p.cfg.Base))
	}
	for i, m := range p.cfg.Mounts {
		if i < len(p.worker.Kept) { // A process must not walk into its own mount.
			o.Mounts = append(o.Mounts, p.worker.Kept[i].Place)
		} else {
			o.Mounts = append(o.Mounts, kernelPath(m.Dir))
		}
	}
	p.stats.Text("process.worker_pid", "The process that does the work: for a client without servers, a child of the one that was started.",
		func() string { return strconv.Itoa(os.Getpid()) })
	p.stats.Text("version", "The version of strake that this process runs.", func() string { return p.version })
	data := p.dataFolders() // Now, since a disk may hang later.
	p.stats.Text("process.data", "The data folders of this process, one a line.", func() string { return data })
	p.stats.Command("process.stacks", "Set to anything it answers with where the goroutines are.", stacks)
	var err error
	if p.param, err = param.Listen(o); err != nil {
		p.log.Warn("lctl cannot reach this process", "err", err)
	}
}

// stacks names functions and lines, and no values.
func stacks(string) (string, error) {
	var b strings.Builder
	err := pprof.Lookup("goroutine").WriteTo(&b, 1)
	return b.String(), err
}

func (p *Process) dataFolders() string {
	var dirs []string
	for _, t := range p.cfg.Targets {
		dirs = append(dirs, p.prober.Resolved(t.Dir))
	}
	return strings.Join(dirs, "\n")
}

// kernelPath is a mount point as the kernel's table will have it. What is wrong with it is said when it is mounted.
func kernelPath(dir string) string {
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	return dir
}

// tunnelTime bounds the connect to the leader.
const tunnelTime = 8 * time.Second

// tunnel connects a tool to the MGS and the targets of this process, or on a follower to those of the leader.
func (p *Process) tunnel(ctx context.Context) (net.Conn, error) {
	n := p.node.Load()
	if n == nil {
		return nil, errStarting
	}
	if g := n.Replicas(); !g.Leads() {
		leader := g.Leader()
		if leader == nil {
			return nil, status.Errorf(status.NotConnected, "the MDT's group has no leader: see lctl replica_status")
		}
		ctx, cancel := context.WithTimeout(ctx, tunnelTime)
		defer cancel()
		return rpc.DialTunnel(ctx, n.Network(), leader.Address, "MGS")
	}
	return n.Network().Dial(ctx, n.MGSAddresses()[0])
}

// errStarting is what lctl gets before there is an MGS.
var errStarting = errors.New("the MGS is starting, try again")

// setPermanent is `lctl set_param -P` at the MGS of this process.
func (p *Process) setPermanent(ctx context.Context, name, value string) error {
	n := p.node.Load()
	if n == nil {
		return errStarting
	}
	return n.SetPermanent(ctx, name, value)
}

// changePool is `lctl pool_new` and the like at the MGS of this process.
func (p *Process) changePool(ctx context.Context, verb, name string, osts []uint32) ([]error, error) {
	n := p.node.Load()
	if n == nil {
		return nil, errStarting
	}
	return n.ChangePool(ctx, verb, name, osts)
}

// obey is `strake token` and `strake node` at the authority of this process.
func (p *Process) obey(ctx context.Context, q *auth.Order) (auth.Outcome, error) {
	n := p.node.Load()
	if n == nil {
		return auth.Outcome{}, status.Errorf(status.NotConnected, "%v", errStarting)
	}
	return n.Obey(ctx, q)
}

// ParamSocket is where lctl reaches this process, "" if it cannot.
func (p *Process) ParamSocket() string {
	if p.param == nil {
		return ""
	}
	return p.param.Path()
}

// paramLimit bounds the wait for a parameter that is being read or set while the process stops.
const paramLimit = time.Second

// closeParam ends what lctl is doing.
func (p *Process) closeParam(ctx context.Context) error {
	if p.param == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, paramLimit)
	defer cancel()
	return p.param.Close(ctx)
}
