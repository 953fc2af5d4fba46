package lctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/ui/param"
)

// remoteJob is a job of the server behind a parameter socket.
type remoteJob struct {
	admin.Job
	socket string
}

// run has the job execute a command, and returns its status at the end. progress, which may be nil, gets the status
// meanwhile. A signal cancels the command. If the command itself fails, its status comes with the error.
func (j remoteJob) run(c admin.Command, progress func(admin.Status)) (admin.Status, error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	// A new connection, since a process does not keep an idle one for as long as files take to move.
	p, err := param.Dial(ctx, j.socket)
	if err != nil {
		return admin.Status{}, fmt.Errorf("the server does not answer any more: run this again when it does: %w", err)
	}
	defer p.Close()
	p.Scope = param.WithLeader
	if err := setOne(p, j.Param(), c.String()); err != nil {
		return admin.Status{}, err
	}
	last, err := followJob(ctx, p, j.Job, func(s admin.Status) bool {
		if s.Command == c && progress != nil {
			progress(s)
		}
		return s.Command == c
	})
	switch {
	case errors.Is(err, syscall.EPIPE), errors.Is(err, syscall.ECONNRESET), errors.Is(err, io.EOF):
		err = fmt.Errorf("the server has stopped: run this again when it is back, or on another replica: %w", err)
	case err != nil:
	case last.State == admin.Idle:
		err = status.Errorf(status.Busy, "%s was cut short, as by a change of the MDT's leader: run this again. "+
			"A drain or a rebalance also continues by itself: see lctl rebuild_status", j.Param())
	case last.Command != c:
		err = status.Errorf(status.Busy, "somebody else gives orders to %s: run one lctl at a time", j.Param())
	case ctx.Err() != nil:
		err = errInterrupted
	default:
		return last, last.Err
	}
	return admin.Status{}, err
}

var errInterrupted = errors.New("interrupted")

// followJob returns a job's status once no command runs, or once waits, which sees each that is running, says false.
// The end of ctx cancels the command, and is an error.
func followJob(ctx context.Context, p *param.Process, job admin.Job, waits func(admin.Status) bool) (admin.Status, error) {
	var last admin.Status
	_, err := follow(ctx, p, job.Param(), func(text string) bool {
		last = job.ParseStatus(text)
		return last.State == admin.Running && waits(last)
	})
	if errors.Is(err, errInterrupted) {
		err = errors.Join(err, setOne(p, job.Param(), admin.Command{Verb: admin.Cancel}.String()))
	}
	return last, err
}

// follow reads a parameter for as long as runs says that the work behind it goes on, and returns its last text.
// The first reads come soon, since most work is short. The end of ctx is errInterrupted.
func follow(ctx context.Context, p *param.Process, name string, runs func(text string) bool) (string, error) {
	for pause := time.Millisecond; ; pause = min(2*pause, lookEvery) {
		text, err := value(p, name)
		if err != nil || !runs(text) {
			return text, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return "", errInterrupted
		}
	}
}
