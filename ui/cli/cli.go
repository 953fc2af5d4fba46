package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/takeover"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/ui/internal/supervisor"
)

// Exit statuses.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

// Node is a running node, as server.Node is.
type Node interface {
	// Wait blocks until the node has stopped, by Close or because a part of it failed, and returns why.
	Wait() error
	// Close stops it: unmounts, flushes, leaves. ctx bounds how long that may take.
	Close(ctx context.Context) error
}

// Deps is what the binary is put together from.
type Deps struct {
	// Args are the process's arguments, its name first (os.Args).
	Args []string
	// Environ is the process's environment as os.Environ gives it.
	Environ []string
	Stdin   io.Reader
	Stdout  io.Writer
	Stderr  io.Writer

	// Version is what strake version prints; empty: what the build information says.
	Version string

	// Start starts a node. When ctx ends before it has started, it undoes what it has done and returns ctx's error.
	Start func(ctx context.Context, cfg config.Config, log *slog.Logger) (Node, error)

	// StartWorker is Start for a client without targets, in a child of this process. If it is nil, Start runs in this process instead.
	StartWorker func(ctx context.Context, cfg config.Config, log *slog.Logger, w *takeover.Worker) (Worker, error)
	// Tools are commands beside the root, named lfs, lctl and bench.
	Tools []*cobra.Command

	// worker is nil unless a supervisor has started this process.
	worker *worker
}

// Main runs the command line and returns the process's exit status. It blocks until the command is done. A link named
// after a tool, or mount.strake, acts as that tool.
//
// Call it from main: the kernel gives signals to the process's first thread, which is kept free for them here. A command that waits for a
// file system whose servers are away can then be ended.
func Main(deps Deps) int {
	status := make(chan int, 1)
	go func() { status <- act(deps) }()
	return <-status
}

// act does what the command line asks for and returns the exit status.
func act(deps Deps) int {
	args := deps.Args
	name := "strake"
	if len(args) > 0 {
		name, args = filepath.Base(args[0]), args[1:]
	}
	if supervisor.IsWorker(args) && deps.StartWorker != nil {
		return work(deps, args)
	}
	return report(deps, name, run(deps, name, args))
}

// report prints an error, which may be nil, and returns the exit status.
func report(deps Deps, name string, err error) int {
	if err == nil {
		return exitOK
	}
	// A tool that has said everything itself returns an error without words.
	if msg := oneLine(hideTokens(err.Error())); msg != "" && !errors.Is(err, errSilent) {
		fmt.Fprintf(deps.Stderr, "%s: %s\n", linkName(name), msg)
	}
	return exitStatus(err)
}

// run runs the command that the link's name and the arguments ask for.
func run(deps Deps, name string, args []string) error {
	switch name {
	case mountHelperName, typeHelperName:
		return asMount(mountHelper(deps, args))
	case watchName:
		return watch(args)
	case umountHelperName:
		return umountHelper(deps, args)
	case "lfs", "lctl":
		for _, tool := range deps.Tools {
			if tool.Name() == name {
				return execute(deps, tool, args)
			}
		}
		return usageError{fmt.Errorf("this binary has no tool of that name; run strake --help for what it has")}
	}
	return execute(deps, newRoot(deps), args)
}

// execute runs a command tree on the process's streams.
func execute(deps Deps, cmd *cobra.Command, args []string) error {
	cmd.SetIn(deps.Stdin)
	cmd.SetOut(deps.Stdout)
	cmd.SetErr(deps.Stderr)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetFlagErrorFunc(flagError)
	args, err := resolve(cmd, args)
	if err != nil {
		return err
	}
	cmd.SetArgs(args)
	return cmd.Execute()
}

// linkName is the name that leads an error: the tool's for a link, the binary's otherwise.
func linkName(name string) string {
	switch name {
	case mountHelperName, typeHelperName, umountHelperName, "lfs", "lctl":
		return name
	}
	return "strake"
}

// oneLine folds a message to one line.
func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }
