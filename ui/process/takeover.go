package process

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/strakefs/strake/fs"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/takeover"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/config"
)

// This file is a process that is the worker of a supervisor: see package takeover.

// StartWorker is Start for a process without targets. After a successor's error the process has to end.
func StartWorker(ctx context.Context, cfg config.Config, version string, log *slog.Logger, w *takeover.Worker) (*Process, error) {
	p := newProcess(cfg, version, log)
	p.worker = w
	if w.Reason == takeover.First {
		return p.startOrStop(ctx)
	}
	if err := p.succeed(ctx); err != nil {
		return nil, err
	}
	return p, nil
}

// succeed takes the predecessor's mounts over. All that can fail without the predecessor's ports and exports comes before Await.
func (p *Process) succeed(ctx context.Context) (err error) {
	w, state := p.worker, new(takeover.State)
	var successors map[int]*fs.Successor
	if w.Reason == takeover.Crash { // First: the dead worker's locks do not last.
		if successors, err = p.inherit(ctx, state); err != nil {
			return err
		}
	}
	if w.Reason != takeover.Restart {
		p.dropBusyPort()
	}
	if err := p.checkDashCertificate(); err != nil {
		return err
	}
	// A token has done its work at the first start. It may have expired, and reading a pipe again would wait for ever.
	p.cfg.Token = ""
	p.cfg.TokenFile = ""
	fails := p.registerProcess()
	if err := p.makeDash(); err != nil {
		return err
	}
	node, err := p.startNode(ctx, fails)
	if err != nil {
		return err
	}
	if err := p.checkSameNode(ctx, node.CertifiedName()); err != nil {
		return err
	}
	options := p.allMountOptions(node)
	if w.Reason != takeover.Crash {
		if state, err = p.awaitState(ctx, options[0]); err != nil {
			return err
		}
		if successors, err = p.inherit(ctx, state); err != nil {
			return err
		}
	}
	if err := errors.Join(p.startDash(), p.startSampler()); err != nil {
		return err
	}
	for i, n := range successors {
		if err := n.Connect(ctx, options[i]); err != nil {
			return err
		}
	}
	w.Taken()
	p.serveInherited(ctx, node, successors)
	p.setParams(state.Params)
	return nil
}

// reachTime bounds the wait for the MGS, and for the MDT, before the predecessor leaves.
const reachTime = 10 * time.Second

func (p *Process) awaitState(ctx context.Context, o fs.Options) (*takeover.State, error) {
	if p.worker.Reason == takeover.Restart {
		o.Timeout = reachTime
		if err := fs.Reach(ctx, o); err != nil {
			return nil, fmt.Errorf("the MDT does not answer; try again when lctl health is green: %w", err)
		}
	}
	return p.worker.Await()
}

// inherit opens the mounts that still exist, by their index in the configuration.
func (p *Process) inherit(ctx context.Context, state *takeover.State) (map[int]*fs.Successor, error) {
	successors := map[int]*fs.Successor{}
	for i, kept := range p.worker.Kept {
		if p.worker.Reason != takeover.Crash && state.Mounts[i] == nil {
			continue
		}
		n, err := fs.Inherit(ctx, kept, state.Mounts[i], p.log)
		if err != nil {
			return nil, err
		}
		if n != nil {
			successors[i] = n
		}
	}
	return successors, nil
}

func (p *Process) serveInherited(ctx context.Context, node *server.Node, successors map[int]*fs.Successor) {
	event := stats.Event{Kind: stats.EventChange, Title: "was restarted under its applications"}
	if p.worker.Reason == takeover.Crash {
		event = stats.Event{Kind: stats.EventEviction, Trouble: 1, Title: "has crashed, and was taken over",
			Cause: "files that were open for writing or locked fail with EIO; the client's log has the crash"}
	}
	for i := range p.cfg.Mounts {
		if n := successors[i]; n != nil {
			p.addMount(n.Serve(ctx))
			event.Subject = "the client of " + p.worker.Kept[i].Place
			p.stats.Note(event)
		}
	}
	p.watchMounts()
	p.startParam()
	p.finishStart(node)
}

// dropBusyPort does without the dashboard if its port is taken, perhaps by a dead worker that cannot exit yet. No other worker would follow.
func (p *Process) dropBusyPort() {
	if p.cfg.HTTP == "" {
		return
	}
	l, err := net.Listen("tcp", p.cfg.HTTP)
	if err == nil {
		_ = l.Close()
		return
	}
	p.log.Warn("no dashboard until the next strake client restart", "err", err)
	p.cfg.HTTP = ""
}

// checkDashCertificate does without the dashboard if the files of --http-cert and --http-key are gone or were pipes. Files with a bad content
// fail a restart, which changes nothing. After a crash or a rollback no other worker would follow.
func (p *Process) checkDashCertificate() error {
	if p.cfg.HTTP == "" || p.cfg.HTTPCert == "" {
		return nil
	}
	if addr, err := net.ResolveTCPAddr("tcp", p.cfg.HTTP); err == nil && addr.IP.IsLoopback() { // It is served without TLS.
		return nil
	}
	err := errors.Join(checkRegular(p.cfg.HTTPCert), checkRegular(p.cfg.HTTPKey))
	if err == nil {
		_, err = tls.LoadX509KeyPair(p.cfg.HTTPCert, p.cfg.HTTPKey)
		if err != nil && p.worker.Reason == takeover.Restart {
			return fmt.Errorf("the dashboard's certificate %s: %w: check --http-cert and --http-key", p.cfg.HTTPCert, err)
		}
	}
	if err != nil {
		p.log.Warn("no dashboard until the next strake client restart", "err", err)
		p.cfg.HTTP = ""
	}
	return nil
}

func checkRegular(path string) error {
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is no regular file", path)
	}
	return err
}

// setParams repeats what was set by hand. This version may lack a parameter, or refuse its value.
func (p *Process) setParams(params []takeover.Param) {
	for _, param := range params {
		nodes, err := p.stats.List(param.Path, false)
		if err == nil && len(nodes) == 0 {
			err = errors.New("there is no such parameter")
		}
		for i := range nodes {
			err = errors.Join(err, nodes[i].Set(param.Value))
		}
		if err != nil {
			p.log.Warn("a parameter is not set again", "name", param.Path, "err", err)
		}
	}
}

// Kept is what a supervisor has to hold of the mounts that this process has made. It is nil if one of them cannot be kept.
func (p *Process) Kept() (list []takeover.Kept) {
	for _, m := range p.mounts {
		kept := m.Kept()
		if kept.Init == nil {
			return nil
		}
		list = append(list, kept)
	}
	return list
}

// Times of Leave.
const (
	// lightenTime bounds the work before the first pause.
	lightenTime = 10 * time.Second
	// freezeTime bounds the attempts to freeze the mounts, and thawTime lets applications go on between two of them.
	freezeTime = 30 * time.Second
	thawTime   = 100 * time.Millisecond
	// firstPatience is how long running calls have to end in the first attempts. It doubles with every third, up to lastPatience.
	firstPatience = 250 * time.Millisecond
	lastPatience  = 2 * time.Second
	// attemptFactor is how many times as long a whole attempt may take.
	attemptFactor = 6
	// disconnectTime bounds the disconnects.
	disconnectTime = 2 * time.Second
)

// Leave stops serving, and returns the state for a successor and the time since which applications wait. The process has to end then.
// After an error it goes on as before.
func (p *Process) Leave(ctx context.Context) (*takeover.State, time.Time, error) {
	frozen, err := p.freeze(ctx)
	if err != nil {
		return nil, frozen, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), disconnectTime)
	defer cancel()
	state := &takeover.State{Mounts: map[int]*takeover.Mount{}}
	for _, s := range p.stats.SetByHand() {
		state.Params = append(state.Params, takeover.Param{Path: s.Pattern, Value: s.Value})
	}
	_ = p.closeParam(ctx) // The process ends either way.
	p.dash.Leave()
	for _, m := range p.mounts {
		if left := m.Leave(ctx); left != nil {
			state.Mounts[m.Number()] = left
		}
	}
	_ = p.dash.Close() // For its port.
	return state, frozen, nil
}

// freeze brings all mounts to a standstill, or none. It gives up at once if a target is away, which no further pause would bring back.
func (p *Process) freeze(ctx context.Context) (frozen time.Time, err error) {
	for _, m := range p.mounts {
		defer m.LiftLimits()()
	}
	lightening, cancel := context.WithTimeout(ctx, lightenTime)
	defer cancel()
	for _, m := range p.mounts {
		m.Lighten(lightening)
	}
	for attempt, began := 0, time.Now(); ; attempt++ {
		frozen = time.Now()
		if err = p.tryFreeze(ctx, min(firstPatience<<min(attempt/3, 8), lastPatience)); err == nil {
			return frozen, nil
		}
		p.log.Info("applications go on before the next attempt at a restart", "err", err)
		for _, m := range p.mounts {
			if away := m.Away(); away != nil {
				return frozen, fmt.Errorf("%s has %w, and %w: try again when lctl health is green", m.Dir(), away, err)
			}
		}
		if time.Since(began) > freezeTime || ctx.Err() != nil {
			return frozen, fmt.Errorf("the mounts have not come to rest in %d attempts: %w", attempt+1, err)
		}
		time.Sleep(thawTime)
	}
}

func (p *Process) tryFreeze(ctx context.Context, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, attemptFactor*patience)
	defer cancel()
	errs := make([]error, len(p.mounts))
	var freezes sync.WaitGroup
	for i, m := range p.mounts {
		freezes.Go(func() { errs[i] = m.Freeze(ctx, patience) })
	}
	freezes.Wait()
	err := cmp.Or(errs...)
	if err != nil {
		for _, m := range p.mounts {
			m.Thaw()
		}
	}
	return err
}
