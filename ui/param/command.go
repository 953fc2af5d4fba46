package param

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/internal/snapshots"
	"github.com/strakefs/strake/ui/internal/manage"
)

// Do has the process execute a command, and returns when what that changes is on disk. While the process starts, the
// error has kind status.NotConnected. Permanent, Pool and Group have encodings of their own: use the methods of Process.
func Do[Q, R any](p *Process, spec command.Spec[Q, R], q Q) (R, error) {
	reply, err := exchange(p, spec, q)
	if status.Of(err) == status.Protocol {
		err = fmt.Errorf("the running process is older than this command, so restart it first: %w", err)
	}
	return reply, err
}

func exchange[Q, R any](p *Process, spec command.Spec[Q, R], q Q) (reply R, err error) {
	encoded, err := json.Marshal(q)
	if err != nil {
		return reply, err
	}
	nodes, err := p.ask(request{Op: string(spec.Verb), Value: string(encoded)})
	if err != nil {
		return reply, err
	}
	if len(nodes) != 1 {
		return reply, status.Errorf(status.Protocol, "%s: %d replies to a command", p.Path, len(nodes))
	}
	err = json.Unmarshal([]byte(nodes[0].Text), &reply)
	return reply, err
}

// Order is [Do] for a command to the certificate authority.
func (p *Process) Order(q auth.Order) (auth.Outcome, error) { return exchange(p, command.Authority, q) }

// Manage is [Do] for a request about accounts, alerts or maintenance.
func (p *Process) Manage(q manage.Request) (manage.Reply, error) { return Do(p, manage.Command, q) }

// How long a reply about snapshots may take. A list waits for the OSTs. A change also waits for the MDT's recovery and
// for the clients, which the server bounds.
const (
	snapshotListTime   = time.Minute
	snapshotChangeTime = 24 * time.Hour
)

// Snapshots is [Do] for a request about snapshots, and returns their status afterwards. A change may block for minutes.
// A process that does not know snapshots gives status.NotSupport.
func (p *Process) Snapshots(o snapshots.Order) (snapshots.Status, error) {
	isChange := command.Snapshots.Polling.Applies(o)
	p.Patience = snapshotListTime
	if isChange {
		p.Patience = snapshotChangeTime
	}
	st, err := exchange(p, command.Snapshots, o)
	isCutOff := errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF)
	if isChange && isCutOff {
		return st, fmt.Errorf("%w: the MDS has stopped meanwhile; lctl snapshot_list tells whether this has taken effect", err)
	}
	if status.Of(err) == status.Protocol {
		err = status.Errorf(status.NotSupport,
			"the MDS of this host (%s) is too old for snapshots: upgrade strake, and restart it", p.Version)
	}
	return st, err
}

// dispatcher returns Commands, or else one that is made of the function fields.
func (o *Options) dispatcher() *command.Dispatcher {
	if o.Commands != nil {
		return o.Commands
	}
	funcs := manage.Funcs{Permanent: o.Permanent, Pool: o.Pool, Authority: o.Obey, Manage: o.Manage, Snapshots: o.Snapshots}
	if o.Group != nil {
		funcs.Group = o.Group.Change
	}
	return funcs.Dispatcher(o.Registry)
}

// user is the peer. Whoever passes mayTalk is an administrator.
func (t *talk) user() command.User { return command.User{Name: t.trail.By, IsAdmin: true} }

// isCommand reports whether an operation is the verb of a command.
func (t *talk) isCommand(op string) bool {
	switch op {
	case string(command.Authority.Verb), string(command.Snapshots.Verb), string(manage.Command.Verb):
		return true // Also without the MGS: tools of release 0.3.0 take "unknown operation" for an outdated process.
	}
	return !t.s.o.Commands.Lacks(op)
}

// command serves what [Do] sends.
func (t *talk) command(q *request) error {
	reply, err := t.s.o.Commands.DoJSON(t.s.ctx, t.user(), q.Op, []byte(q.Value))
	switch {
	case errors.Is(err, command.ErrMalformed):
		return t.broken(err)
	case errors.Is(err, command.ErrStarting):
		return t.end(status.NotConnected, err, 0)
	case err != nil:
		return t.end(status.Of(err), err, 0)
	}
	encoded, err := json.Marshal(reply)
	if err != nil {
		return err
	}
	if err := t.send(answer{Text: new(string(encoded))}); err != nil {
		return err
	}
	return t.end(0, nil, 1)
}
