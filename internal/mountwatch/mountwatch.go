// Package mountwatch tells the command line of each new mount, before the mount answers its first request.
//
// From then on a thread of the client may wait in the kernel for one of the client's own replies. If the client is killed at that moment, only
// another process can abort the connection, so that process must exist by then.
package mountwatch

import (
	"context"

	"github.com/strakefs/strake/fs/mounttab"
)

// Watcher ends mounts whose client has died.
type Watcher interface {
	// Watch returns when the mount is watched, or after it has logged why the mount cannot be.
	Watch(mounttab.Entry)
}

type key struct{}

// With returns a context for the start of a node. The signature of that start is released, and has no place for a Watcher.
func With(ctx context.Context, w Watcher) context.Context { return context.WithValue(ctx, key{}, w) }

// From returns the Watcher of With, or nil.
func From(ctx context.Context) Watcher {
	w, _ := ctx.Value(key{}).(Watcher)
	return w
}
