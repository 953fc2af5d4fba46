package command

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
)

// Errors of a request that has reached no handler.
var (
	ErrStarting  = errors.New("the MGS is starting, try again")
	ErrNoMGS     = status.Errorf(status.WrongTarget, "this process does not host the MGS")
	ErrMalformed = errors.New("no request")
)

// Dispatcher has the commands that one process offers to users. It is safe for concurrent use.
type Dispatcher struct {
	registry *stats.Registry
	tasks    *admin.Tasks
	isReady  atomic.Bool

	mu     sync.Mutex
	offers map[string]offer // by verb; guarded by mu
}

// offer is a command with its handler.
type offer struct {
	handler any // the Handler of the command's types
	doJSON  func(ctx context.Context, user User, request []byte) (any, error)
}

// NewDispatcher returns a dispatcher that records changes as events in registry. tasks runs the polled requests, and
// may be nil if all commands are offered locally.
func NewDispatcher(registry *stats.Registry, tasks *admin.Tasks) *Dispatcher {
	return &Dispatcher{registry: registry, tasks: tasks, offers: map[string]offer{}}
}

// SetReady says that all commands are offered, and that the server can forward requests.
func (d *Dispatcher) SetReady() { d.isReady.Store(true) }

func (d *Dispatcher) add(verb string, o offer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.offers[verb] = o
}

func (d *Dispatcher) find(verb string) (offer, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if o, found := d.offers[verb]; found {
		return o, nil
	}
	if !d.isReady.Load() { // Under mu, or the command could be offered between the lookup and this check.
		return offer{}, ErrStarting
	}
	return offer{}, ErrNoMGS
}

// Lacks reports whether a command is not offered, and never will be.
func (d *Dispatcher) Lacks(verb string) bool {
	_, err := d.find(verb)
	return err != nil && !errors.Is(err, ErrStarting)
}

// DoJSON is [Spec.Do] for an encoded request. One that cannot be decoded gives ErrMalformed.
func (d *Dispatcher) DoJSON(ctx context.Context, user User, verb string, request []byte) (reply any, err error) {
	offered, err := d.find(verb)
	if err != nil {
		return nil, err
	}
	return offered.doJSON(ctx, user, request)
}
