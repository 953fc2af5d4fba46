package auth

import (
	"fmt"

	"github.com/strakefs/strake/internal/takeover"
)

// This file passes a client's credential from one worker to the next: see package takeover. The file will not do for that, since the
// host's mounts share it, and a mount with another token replaces it.

// inherit gives the guard a predecessor's credential. It reads no file and asks nobody. Run renews one that has expired.
func (k *Keeper) inherit(held *takeover.Credential) error {
	c, err := ParseCredential(held.PEM)
	if err != nil {
		return fmt.Errorf("the certificate of the mount's last worker: %w: unmount and mount again", err)
	}
	c.mgs = k.o.MGS
	k.path = held.Path
	k.replicas.Store(&c.replicas)
	if held.Stored {
		k.saved.Store(c)
	}
	k.guard.SetCredential(c)
	k.hold()
	k.guard.keeper.Store(k)
	return nil
}

// hold calls Options.Hold. Precondition: renewing is held, or Join still runs, so that no older credential overtakes a newer one.
func (k *Keeper) hold() {
	if k.o.Hold == nil {
		return
	}
	current := k.guard.Credential()
	c := *current
	c.replicas = k.knownReplicas()
	k.o.Hold(takeover.Credential{PEM: c.PEM(), Path: k.path, Stored: k.saved.Load() == current})
}
