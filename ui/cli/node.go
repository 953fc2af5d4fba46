package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/mountwatch"
	"github.com/strakefs/strake/server/config"
)

// The time a stop may take. A node is asked to be done in closeLimit; what is left until stopLimit is for it to give
// up, and then the process leaves without it.
const (
	stopLimit  = 10 * time.Second
	closeLimit = 9 * time.Second
)

// errForced says that a stop was cut short.
var errForced = errors.New("forced to stop: what a mount had not written back is lost, what the servers had committed is kept")

// runNode runs a node until a signal or a failure of its own stops it.
func runNode(ctx context.Context, deps Deps, cfg config.Config, src *source) error {
	if ctx == nil {
		ctx = context.Background()
	}
	for i := range cfg.Mounts {
		cfg.Mounts[i].Hosts = getEnv(deps.Environ, helperEnv)
	}
	if !deps.worker.succeeds() {
		if err := blockMountPoints(cfg); err != nil {
			return fmt.Errorf("cannot start: %w", err)
		}
		if err := preflight(cfg); err != nil {
			return fmt.Errorf("cannot start: %w", err)
		}
	}
	signals := make(chan os.Signal, 4)
	src.hangups = make(chan os.Signal, 1) // One that comes during the start waits here.
	if deps.worker != nil {
		deps.worker.relaySignals(signals, src.hangups)
	} else {
		signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
		signal.Notify(src.hangups, syscall.SIGHUP)
	}
	defer signal.Stop(src.hangups)
	defer signal.Stop(signals)
	// A reader of the log that went away must not end a file system.
	signal.Ignore(syscall.SIGPIPE)

	log, held := newLogger(deps.Stderr, &src.level)
	prepareProcess(cfg, deps.Environ, log)
	log.Info("strake starts", "version", BuildVersion(deps.Version), "roles", cfg.Roles.String(), "fsname", cfg.FSName)
	for _, note := range cfg.Notes {
		log.Warn(note)
	}
	r := runner{deps: deps, cfg: cfg, log: log, held: held, signals: signals, src: src}
	return r.run(ctx)
}

// runner is one run of a node.
type runner struct {
	deps    Deps
	cfg     config.Config
	log     *slog.Logger
	held    *heldWriter
	src     *source
	signals <-chan os.Signal
	mounts  []mounttab.Entry // once the node is up
}

// started is what Deps.Start returned.
type started struct {
	node   Node
	mounts []mounttab.Entry
	err    error
}

func (r *runner) run(ctx context.Context) error {
	if r.deps.worker.succeeds() {
		return r.succeed(ctx)
	}
	startCtx, cancel := context.WithCancel(mountwatch.With(ctx, r.mountWatcher()))
	defer cancel()
	result := make(chan started, 1)
	go func() {
		places := mountPlaces(r.cfg) // It may wait for another file system, and a signal must not.
		node, err := r.deps.Start(startCtx, r.cfg, r.log)
		result <- started{node, ownMounts(places), err}
	}()
	var s started
	select {
	case s = <-result:
	case sig := <-r.signals:
		return r.abandon(sig, cancel, result)
	}
	if s.err != nil {
		r.held.drop()
		return fmt.Errorf("cannot start: %w", s.err)
	}
	r.held.release()
	r.mounts = s.mounts
	if w := r.deps.worker; w != nil {
		r.leaveSession()
		w.up(BuildVersion(r.deps.Version), s.node.(Worker), r.mounts)
		r.logUp()
		defer r.feedWatchdog()()
	} else {
		r.logUp()
		defer r.leaveHelper()()
		defer r.notifyReady()()
	}
	return r.serve(s.node)
}

func (r *runner) logUp() {
	r.log.Info("strake is up", "mounts", len(r.cfg.Mounts), "http", r.cfg.HTTP, "listen", r.cfg.Listen)
}

// mountWatcher is the process that was started: a worker's death does not end its mounts.
func (r *runner) mountWatcher() mountwatch.Watcher {
	if r.deps.worker != nil {
		return r.deps.worker.link
	}
	return newChildWatcher(r.log)
}

// succeed is run for a worker that takes mounts over. A stop waits until it serves them, and the supervisor bounds that wait.
func (r *runner) succeed(ctx context.Context) error {
	r.held.release()
	defer r.feedWatchdog()()
	node, err := r.deps.Start(ctx, r.cfg, r.log)
	if err != nil {
		return fmt.Errorf("cannot take the mount over: %w", err)
	}
	r.mounts = r.deps.worker.mounts()
	r.deps.worker.up(BuildVersion(r.deps.Version), node.(Worker), nil)
	r.logUp()
	return r.serve(node)
}

// abandon stops a start that a signal came into.
func (r *runner) abandon(sig os.Signal, cancel func(), result <-chan started) error {
	r.held.release()
	r.log.Info("stopping before the start is done", "signal", sig.String())
	cancel()
	select {
	case s := <-result:
		if s.err == nil {
			r.mounts = s.mounts
			return r.stop(s.node, sig)
		}
		if errors.Is(s.err, context.Canceled) {
			return nil
		}
		return s.err
	case <-r.signals:
		return errForced
	case <-time.After(stopLimit):
		return fmt.Errorf("did not stop within %v: %w", stopLimit, errForced)
	}
}

// serve waits for a signal or the node's own end.
func (r *runner) serve(node Node) error {
	done := make(chan struct{})
	defer close(done)
	go r.src.follow(node, r.log, done)
	ended := make(chan error, 1)
	go func() { ended <- node.Wait() }()
	var sig os.Signal
	for sig == nil {
		select {
		case sig = <-r.signals:
		case <-r.deps.worker.leaveRequests():
			var err error
			if sig, err = r.leave(node.(Worker)); err != nil {
				return err
			}
		case err := <-ended:
			// A part that failed has stopped the node; Close ends the rest of it in order.
			return errors.Join(err, r.stop(node, nil))
		}
	}
	r.log.Info("stopping", "signal", sig.String())
	if err := r.drain(node, sig); err != nil {
		return err
	}
	return r.stop(node, sig)
}

// stop closes the node within the limits. sig is nil if the node has ended by itself.
func (r *runner) stop(node Node, sig os.Signal) error {
	guard := guardAfter(r.cfg, sig)
	ctx, cancel := context.WithTimeout(context.Background(), closeLimit)
	defer cancel()
	closed := make(chan error, 1)
	go func() {
		if g, ok := node.(guarder); ok {
			closed <- g.Stop(ctx, guard)
		} else {
			closed <- node.Close(ctx)
		}
	}()
	select {
	case err := <-closed:
		if err != nil {
			return fmt.Errorf("stop: %w", err)
		}
		r.log.Info("stopped")
		return nil
	case <-r.signals:
		detachMounts(r.mounts, guard, r.log)
		return errForced
	case <-time.After(stopLimit):
		detachMounts(r.mounts, guard, r.log)
		return fmt.Errorf("did not stop within %v: %w", stopLimit, errForced)
	}
}
