package auth

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
)

// This file stores a renewed credential, and confirms that to the authority. The old keys must not be retired before: a node whose disk
// has only an old certificate could not start again.

// store writes the guard's credential, unless that is stored.
func (k *Keeper) store(ctx context.Context) error {
	c := k.guard.Credential()
	if k.saved.Load() == c {
		return nil
	}
	if err := k.save(false); err != nil {
		return err
	}
	k.saved.Store(c)
	if err := k.renewing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.renewing.Release(1)
	k.hold()
	return nil
}

// owesConfirmation reports whether the authority may be waiting to hear that c is stored. A predecessor may have ended just before it
// could say so, which is why each process confirms. Only Run calls it.
func (k *Keeper) owesConfirmation(c *Credential) bool {
	return k.path != "" && c.Generation > 0 && k.confirmed != c
}

// confirm tells the authority that the guard's credential is stored, if that is so and is owed. Only Run calls it.
func (k *Keeper) confirm(ctx context.Context) error {
	c := k.guard.Credential()
	if k.saved.Load() != c || !k.owesConfirmation(c) {
		return nil
	}
	var failure error
	for _, addr := range k.homeAddresses() {
		err := k.confirmAt(ctx, addr, c)
		if err == nil {
			k.confirmed = c
			return nil
		}
		if !errors.Is(err, errors.ErrUnsupported) {
			failure = fmt.Errorf("confirming to the MGS at %s that it is stored: %w", addr, err)
		}
	}
	if failure == nil { // No server waits for a confirmation.
		k.confirmed = c
	}
	return failure
}

// confirmAt returns errors.ErrUnsupported for a server of release 0.3.0.
func (k *Keeper) confirmAt(ctx context.Context, addr string, c *Credential) error {
	home := homeProof{trusted: new(c.trusted())}
	return visit(ctx, addr, c, home.check, func(conn *tls.Conn) error {
		if conn.ConnectionState().NegotiatedProtocol != protocolJoinStored {
			return errors.ErrUnsupported
		}
		if err := send(conn, Petition{FSName: k.o.FSName, Roles: k.o.Roles, Stored: true}); err != nil {
			return err
		}
		_, err := await(conn)
		return err
	})
}
