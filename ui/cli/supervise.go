package cli

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/takeover"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/ui/internal/supervisor"
	"github.com/strakefs/strake/ui/param"
)

// exitError is the status of a worker, which has printed its error itself.
type exitError int

func (exitError) Error() string   { return "" }
func (e exitError) ExitCode() int { return int(e) }

// start runs a node. A client without targets does that in a worker, and this process becomes its supervisor.
func start(ctx context.Context, deps Deps, cfg config.Config, src *source) error {
	if deps.StartWorker == nil || cfg.Roles.Servers() || len(cfg.Mounts) == 0 {
		return runNode(ctx, deps, cfg, src)
	}
	log, held := newLogger(deps.Stderr, &src.level)
	held.release()
	r := runner{deps: deps, cfg: cfg, log: log}
	restarts, unreachable := param.ListenForRestarts()
	if unreachable == nil {
		defer restarts.Close()
	}
	stopTrimming := func() {}
	defer func() { stopTrimming() }()
	first := note{Version: takeover.Version, Flags: src.flags, Settings: src.running}
	status, err := supervisor.Run(supervisor.Options{
		Note: first.encode(), Environ: workerEnviron(deps.Environ), Stdin: deps.Stdin, Stdout: deps.Stdout, Stderr: deps.Stderr, Log: log, Notify: r.notify,
		Watcher: newChildWatcher(log),
		Up: func(mounts []mounttab.Entry, devices func() []string, restart func(context.Context, string) (supervisor.Restarted, error)) {
			if unreachable == nil {
				go serveRestarts(restarts, devices, restart)
			} else {
				log.Warn("strake client restart cannot reach this process", "error", unreachable)
			}
			r.mounts = mounts
			stopTrimming = r.leaveHelper()
			r.tellReady()
		},
	})
	switch {
	case errors.Is(err, supervisor.ErrNoWorker):
		log.Warn("the mounts will end with this process, which cannot be restarted", "error", err)
		return runNode(ctx, deps, cfg, src)
	case err != nil || status == exitOK:
		return err
	}
	return exitError(status)
}

// workerEnviron lets a worker feed systemd's watchdog, by way of this process, if this one would have to.
func workerEnviron(environ []string) []string {
	if getEnv(environ, watchdogPIDEnv) != strconv.Itoa(os.Getpid()) {
		return environ
	}
	return append(slices.Clip(environ), watchdogPIDEnv+"=")
}

func serveRestarts(socket *param.Restarts, devices func() []string, restart func(context.Context, string) (supervisor.Restarted, error)) {
	socket.ServeWhileMounted(devices, func(ctx context.Context, binary string) (param.Restarted, error) {
		done, err := restart(ctx, binary)
		return param.Restarted(done), err
	})
}
