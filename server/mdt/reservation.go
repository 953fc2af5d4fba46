package mdt

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/quota"
	"golang.org/x/sync/errgroup"
)

// reservation is quota that is set aside under one owner's limits, for changes that a client has acknowledged and not
// sent yet: the buffered writes of one file (openFile), or the deferred changes of one client (inodeHolder).
// The zero value has nothing. Its holder's mutex guards it.
type reservation struct {
	accounts *quota.Accounts
	usage    quota.Usage
}

// set makes the reservation one of usage for an owner.
func (r *reservation) set(owner *quota.Accounts, usage quota.Usage) {
	if owner == r.accounts {
		r.resize(usage)
		return
	}
	// The new owner comes first: an id that both have in common must not seem to have room in between.
	next := reservation{accounts: owner}
	next.resize(usage)
	r.release()
	*r = next
}

// resize changes how much is set aside.
func (r *reservation) resize(usage quota.Usage) {
	if more := usage.Bytes - r.usage.Bytes; more != 0 {
		r.accounts.Promise(more)
	}
	if more := usage.Inodes - r.usage.Inodes; more != 0 {
		r.accounts.PromiseInodes(more)
	}
	r.usage = usage
}

// release gives everything back.
func (r *reservation) release() {
	r.resize(quota.Usage{})
	r.accounts = nil
}

// reserve sets bytes aside for the writers of f, and reports whether f has writers. Without raise it only gives back
// what is too much.
func (t *openTable) reserve(f fid.FID, owner *quota.Accounts, bytes int64, raise bool) bool {
	s := t.shard(f)
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.files[f]
	if v == nil || len(v.writers) == 0 {
		return false
	}
	if raise {
		v.recalling = false
	} else {
		bytes = min(bytes, v.reserved.usage.Bytes)
	}
	v.reserved.set(owner, quota.Usage{Bytes: bytes})
	return true
}

// startRecalls marks the reservations of an account that are not being recalled yet, and returns their files.
func (t *openTable) startRecalls(a *quota.Account) (files []fid.FID) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		for f, v := range s.files {
			if v.reserved.usage.Bytes > 0 && !v.recalling && slices.Contains(v.reserved.accounts.Of[:], a) {
				v.recalling = true
				files = append(files, f)
			}
		}
		s.mu.Unlock()
	}
	return files
}

const (
	// recallers is how many reservations of one account are waited for side by side.
	recallers = 64
	// recallPatience is how long a recall waits for the next reservation to come back. A write that waits for the quota
	// master keeps its file's lock, so the master cannot wait for all of them.
	recallPatience = time.Second
)

// RecallPromises takes back the quota reservations of an account. What their clients have buffered arrives instead.
// It waits while reservations keep coming back, and until ctx ends; the rest follows without it.
func (h *Handler) RecallPromises(ctx context.Context, a *quota.Account) {
	if a.PromisedCount.Load() > 0 {
		_ = h.FlushClients(ctx) // After an error the reservations count as used.
	}
	files := h.opens.startRecalls(a)
	back := make(chan struct{}, len(files))
	go func() { // The recalls wait for locks only, which ends with the handler.
		envs := sync.Pool{New: func() any { return env.New() }}
		var recalls errgroup.Group
		recalls.SetLimit(recallers)
		for i := 0; i < len(files) && h.life.Err() == nil; i++ {
			recalls.Go(func() error {
				e := envs.Get().(*env.Env)
				defer envs.Put(e)
				h.recallReservation(e, files[i])
				back <- struct{}{}
				return nil
			})
		}
	}()
	for range files {
		select {
		case <-back:
		case <-time.After(recallPatience):
			return
		case <-ctx.Done():
			return
		}
	}
}

// recallReservation ends a file's reservation when no client holds its DOM: the next one to get that lock asks whether
// it may buffer writes.
func (h *Handler) recallReservation(e *env.Env, f fid.FID) {
	l := lockd.LocalLock{Res: ldlm.InodeRes(f), Mode: ldlm.EX, Bits: ldlm.DOM}
	err := h.ldlm.Lock(h.life, e, &l)
	defer h.ldlm.Unlock(e, &l)
	h.opens.shard(f).with(f, func(v *openFile) {
		if v.recalling && err == nil {
			v.reserved.release()
		}
		v.recalling = false
	})
}
