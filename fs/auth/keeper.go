package auth

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/internal/base/disks"
	"github.com/strakefs/strake/internal/base/handover"
)

// Keeper renews the credential of a guard, and keeps it on disk.
type Keeper struct {
	o     Options
	guard *Guard
	renew func(context.Context) (*Credential, error)
	// renewing has weight 1, and is held while a credential is renewed.
	renewing *semaphore.Weighted
	// saved is the last of the guard's credentials that was stored, and confirmed the last that the authority knows to be. Run alone uses confirmed.
	saved     atomic.Pointer[Credential]
	confirmed *Credential
	mgs       atomic.Pointer[[]string]
	// replicas are those of the last configuration, or else of the stored credential. learned holds one token, for Run to store them.
	replicas atomic.Pointer[[]string]
	learned  chan struct{}
	replica  bool // see JoinAsReplica

	// path is where the credential was found, or a new one goes. It is empty if none is stored.
	path   string
	spread atomic.Bool // Spread was called
	files  disks.Writer

	mu     sync.Mutex
	next   ed25519.PrivateKey // see nextKey; guarded by mu
	stored bool               // a file has the credential that Join got; guarded by mu
}

// AtHome gives g a credential that issue makes, and has it renewed so. Nothing is written.
func AtHome(g *Guard, issue func() (*Credential, error), log *slog.Logger) (*Keeper, error) {
	c, err := issue()
	if err != nil {
		return nil, err
	}
	g.SetCredential(c)
	renew := func(context.Context) (*Credential, error) { return issue() }
	return &Keeper{o: Options{Log: log}, guard: g, renew: renew, renewing: semaphore.NewWeighted(1)}, nil
}

// SetMGS says where the credential is renewed from now on. A nil Keeper does nothing.
func (k *Keeper) SetMGS(addresses []string) {
	if k != nil {
		k.mgs.Store(&addresses)
	}
}

// learn takes the replicas' addresses from a configuration. It does not wait.
func (k *Keeper) learn(replicas [][]byte) {
	var list []string
	for _, a := range replicas {
		list = append(list, string(a))
	}
	if !slices.Equal(list, k.knownReplicas()) {
		k.replicas.Store(&list)
		handover.Wake(k.learned)
	}
}

func (k *Keeper) knownReplicas() []string {
	if list := k.replicas.Load(); list != nil {
		return *list
	}
	return nil
}

// Save writes the credential where it was found, or a new one into the first data folder, which must be formatted by now. A nil Keeper does nothing.
func (k *Keeper) Save() error { return k.save(true) }

// SaveFirst writes the credential into a formatted data folder, unless it is stored already. One that has replaced another node's takes the
// place of that. It waits for the disk. A nil Keeper does nothing.
func (k *Keeper) SaveFirst(dir string) error {
	if k == nil || len(k.o.Data) == 0 {
		return nil
	}
	k.mu.Lock()
	stored := k.stored
	k.mu.Unlock()
	if stored {
		return nil
	}
	if _, err := os.Lstat(k.path); err == nil && k.Save() == nil {
		return nil
	}
	return k.saveAt(filepath.Join(dir, FileName), true)
}

// Spread is Save for all data folders, so that any of them may be taken away. It is for when the MGS has agreed that they are this node's.
func (k *Keeper) Spread() error {
	if k == nil || len(k.o.Data) == 0 {
		return nil
	}
	k.spread.Store(true)
	return k.Save()
}

// save writes the files that differ. Without replace it leaves those alone that another process of this host has made newer, or another node's.
func (k *Keeper) save(replace bool) error {
	switch {
	case k == nil || k.path == "":
		return nil
	case !k.spread.Load():
		return k.saveAt(k.path, replace)
	}
	dirs := k.o.Data
	if k.o.Sound != nil {
		dirs = k.o.Sound()
	}
	if len(dirs) == 0 {
		return errors.New("keeping the certificate: no data directory can be written")
	}
	var errs []error
	for _, dir := range dirs {
		path := filepath.Join(dir, FileName)
		errs = append(errs, k.files.Write(path, func() error { return k.saveAt(path, replace) }))
	}
	return errors.Join(errs...)
}

func (k *Keeper) saveAt(path string, replace bool) error {
	c := *k.guard.Credential()
	c.replicas = k.knownReplicas()
	old, _ := load(path, k.o.Log) // What cannot be read is replaced.
	stays := old != nil && (bytes.Equal(old.PEM(), c.PEM()) || !replace && (old.ID != c.ID || old.newerThan(&c)))
	if !stays {
		if err := c.save(path); err != nil {
			return fmt.Errorf("keeping the certificate in %s: %w", path, err)
		}
	}
	k.noteStored(&c)
	return nil
}

// behind reports whether a node that is not home has heard of a later generation than that of its credential.
func (k *Keeper) behind() bool {
	return k.path != "" && k.guard.Credential().Generation < k.guard.Stage().Generation()
}

// renewOnce replaces a credential, unless that has happened meanwhile. It leaves storing it to Run.
func (k *Keeper) renewOnce(ctx context.Context, old *Credential) error {
	if err := k.renewing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.renewing.Release(1)
	if k.guard.Credential() != old {
		return nil
	}
	c, err := k.renew(ctx)
	if err != nil {
		return err
	}
	if !k.guard.own.CompareAndSwap(old, c) { // Home has got a later generation meanwhile.
		return nil
	}
	k.hold()
	k.o.Log.Info("certificate renewed", "node", c.Node, "expires", c.Expires)
	return nil
}

// catchUp renews a credential that a server has refused, also while Run does not run yet.
func (k *Keeper) catchUp(ctx context.Context, old *Credential) error {
	if err := k.renewOnce(ctx, old); err != nil {
		return err
	}
	defer handover.Wake(k.learned) // Run confirms it.
	return k.store(ctx)
}

// Run renews the credential, with a new key, whenever a third of its life is over or the authority has a new generation, until ctx ends. It
// looks at the clock each minute at least, since that may be set. What fails is tried again, and logged once an hour.
func (k *Keeper) Run(ctx context.Context) {
	var warned time.Time
	for {
		c := k.guard.Credential()
		var err error
		if c.due(time.Now()) || k.behind() {
			err = k.renewOnce(ctx, c)
			c = k.guard.Credential()
		}
		err = errors.Join(err, k.store(ctx))
		err = errors.Join(err, k.confirm(ctx))
		longest := time.Minute
		delaysRetirement := k.owesConfirmation(c) && k.guard.Stage().Rotating()
		if k.behind() || delaysRetirement {
			longest = silentTime
		}
		if err != nil && ctx.Err() == nil && time.Since(warned) > time.Hour {
			warned = time.Now()
			k.o.Log.Warn("cannot renew the certificate, trying again", "node", c.Node, "expires", c.Expires, "err", err)
		}
		select {
		case <-time.After(min(max(c.life()/12, retryTime), longest)):
		case <-k.learned:
			if err := k.save(false); err != nil {
				k.o.Log.Warn("the replicas' addresses are not stored with the certificate", "err", err)
			}
		case <-ctx.Done():
			return
		}
	}
}
