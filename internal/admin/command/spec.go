package command

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin/audit"
)

// Spec declares a command whose request is a Q and whose reply is an R. Only Verb is required.
type Spec[Q, R any] struct {
	// Verb is the command's name on the parameter socket and between replicas.
	Verb Verb[Q, R]
	// ViewersMay reports whether a viewer may make a request. Without it only administrators may.
	ViewersMay func(Q) bool
	// By returns the field that tells the handler the user's name.
	By func(*Q) *string
	// Preview returns the field that has the handler check a request and change nothing.
	Preview func(*Q) *bool
	// Audit records a request that has succeeded and is no preview.
	Audit func(audit.Trail, Q, R)
	// Polling is for requests that may take more than a minute.
	Polling *Polling[Q, R]
	// ErrOldLeader replaces the error of a leader that does not know the command.
	ErrOldLeader error
}

// User is an authenticated user.
type User struct {
	// Name also says where the user is, as in "root on mds1".
	Name    string
	IsAdmin bool
}

// Do executes a request in the name of a user, and blocks until its reply. Beside the errors of the handler and of
// Leader, it fails with ErrStarting, ErrNoMGS and status.Access.
func (s Spec[Q, R]) Do(ctx context.Context, d *Dispatcher, user User, q Q) (reply R, err error) {
	isOpenToViewers := s.ViewersMay != nil && s.ViewersMay(q)
	if !user.IsAdmin && !isOpenToViewers {
		return reply, status.Errorf(status.Access, "this request needs the role admin")
	}
	offered, err := d.find(string(s.Verb))
	if err != nil {
		return reply, err
	}
	if s.By != nil {
		*s.By(&q) = user.Name
	}
	reply, err = offered.handler.(Handler[Q, R])(ctx, q, user.Name)
	if err == nil && s.Audit != nil && !s.isPreview(q) && !s.isPolled(q) {
		s.Audit(audit.Trail{Registry: d.registry, By: user.Name}, q, reply)
	}
	return reply, err
}

// Check is Do for the preview of a request. For a command without previews it does nothing.
func (s Spec[Q, R]) Check(ctx context.Context, d *Dispatcher, user User, q Q) (reply R, err error) {
	if s.Preview == nil {
		return reply, nil
	}
	*s.Preview(&q) = true
	return s.Do(ctx, d, user, q)
}

func (s Spec[Q, R]) isPreview(q Q) bool { return s.Preview != nil && *s.Preview(&q) }

func (s Spec[Q, R]) isPolled(q Q) bool {
	return s.Polling != nil && s.Polling.Applies(q) && !s.isPreview(q)
}

// Handler executes a request of the user by, in the process that the user has reached.
type Handler[Q, R any] func(ctx context.Context, q Q, by string) (R, error)

// OfferAtLeader offers the command to users, and has the leader execute it. Call it on every replica. With a nil
// dispatcher, only other replicas can use the command.
func (s Spec[Q, R]) OfferAtLeader(d *Dispatcher, l Leader, handler func(context.Context, Q) (R, error)) {
	s.Verb.Handle(l, handler)
	if d == nil {
		return
	}
	if s.Polling != nil {
		s.Polling.Verb.Handle(l, newPollServer(s, l, d.tasks, d.registry).serve)
	}
	s.OfferLocally(d, func(ctx context.Context, q Q, by string) (reply R, err error) {
		if !d.isReady.Load() {
			return reply, ErrStarting
		}
		return s.forward(ctx, l, q, by)
	})
}

func (s Spec[Q, R]) forward(ctx context.Context, l Leader, q Q, by string) (reply R, err error) {
	if s.isPolled(q) {
		reply, err = s.Polling.call(ctx, l, q, by)
	} else {
		reply, err = s.Verb.Call(ctx, l, q)
	}
	if s.ErrOldLeader != nil && status.Of(err) == status.NotSystem {
		err = s.ErrOldLeader
	}
	return reply, err
}

// OfferLocally offers the command to users, and has the process that they reach execute it. That is for a command
// that must work without a leader, or that moves the lead. The handler may run before the dispatcher is ready.
func (s Spec[Q, R]) OfferLocally(d *Dispatcher, handler Handler[Q, R]) {
	doJSON := func(ctx context.Context, user User, request []byte) (any, error) {
		var q Q
		if err := json.Unmarshal(request, &q); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		return s.Do(ctx, d, user, q)
	}
	d.add(string(s.Verb), offer{handler: handler, doJSON: doJSON})
}

// IsOffered reports whether a dispatcher offers the command, or may once it is ready.
func (s Spec[Q, R]) IsOffered(d *Dispatcher) bool { return !d.Lacks(string(s.Verb)) }
