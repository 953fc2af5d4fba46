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

// promise is space under an owner's limits that is set aside for what the writers of one file gather.
type promise struct {
	accounts *quota.Accounts
	bytes    int64
	// recalled: its writers are being asked for their lock, and nobody was allowed to gather since.
	recalled bool
}

// set makes it one of so many bytes to an owner; nil for none.
func (p *promise) set(a *quota.Accounts, bytes int64) {
	if a != nil {
		a.Promise(bytes)
	}
	if p.accounts != nil {
		p.accounts.Promise(-p.bytes)
	}
	*p = promise{a, bytes, p.recalled && a != nil}
}

// promise has bytes set aside for the writers of f from now on, and reports whether it has any. Without raise it only gives back what is too much.
func (t *openTable) promise(f fid.FID, a *quota.Accounts, bytes int64, raise bool) bool {
	s := t.shard(f)
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.files[f]
	if v == nil || len(v.writers) == 0 {
		return false
	}
	if !raise {
		bytes = min(bytes, v.promise.bytes)
	}
	v.promise.set(a, bytes)
	v.promise.recalled = v.promise.recalled && !raise
	return true
}

// recalling marks the promises to an account that are not being recalled yet, and returns their files.
func (t *openTable) recalling(a *quota.Account) (files []fid.FID) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		for f, v := range s.files {
			if p := &v.promise; p.bytes > 0 && !p.recalled && slices.Contains(p.accounts.Of[:], a) {
				p.recalled, files = true, append(files, f)
			}
		}
		s.mu.Unlock()
	}
	return files
}

const (
	// recallers is how many promises of one account are waited for side by side.
	recallers = 64
	// recallPatience is how long a recall waits for the next promise to come back. A write that waits for the quota master keeps its file's lock, so
	// the master cannot wait for all of them.
	recallPatience = time.Second
)

// RecallPromises takes back the space that is set aside for what the writers of an account's files may gather; what they have gathered arrives
// instead. It waits while promises keep coming back, and until ctx ends; the rest follows without it.
func (h *Handler) RecallPromises(ctx context.Context, a *quota.Account) {
	if a.PromisedCount.Load() > 0 {
		_ = h.FlushClients(ctx) // After an error the allowances count as used.
	}
	files := h.opens.recalling(a)
	back := make(chan struct{}, len(files))
	go func() { // The recalls wait for locks only, which ends with the handler.
		envs := sync.Pool{New: func() any { return env.New() }}
		var recalls errgroup.Group
		recalls.SetLimit(recallers)
		for i := 0; i < len(files) && h.life.Err() == nil; i++ {
			recalls.Go(func() error {
				e := envs.Get().(*env.Env)
				defer envs.Put(e)
				h.recallPromise(e, files[i])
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

// recallPromise ends a promise when no client holds the file's DOM: the next one to get it asks whether it may gather.
func (h *Handler) recallPromise(e *env.Env, f fid.FID) {
	l := lockd.LocalLock{Res: ldlm.InodeRes(f), Mode: ldlm.EX, Bits: ldlm.DOM}
	err := h.ldlm.Lock(h.life, e, &l)
	defer h.ldlm.Unlock(e, &l)
	h.opens.shard(f).with(f, func(v *openFile) {
		if v.promise.recalled && err == nil {
			v.promise.set(nil, 0)
		}
		v.promise.recalled = false
	})
}
