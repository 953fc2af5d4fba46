package mdt

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
)

// rotting is a device that has lost exactly the key ranges that a test chooses. It keeps the contract of store.Damage, across restarts too.
type rotting struct {
	store.Device
	mu     sync.Mutex
	ranges map[store.Table][]*rot
}

type rot struct {
	store.Damage
	rewritten map[string]bool
}

func (r *rotting) install(c *cluster) {
	c.wrap = func(d store.Device) store.Device {
		r.Device = d
		return r
	}
}

// lose damages the keys in [from, to).
func (r *rotting) lose(t store.Table, from, to []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ranges == nil {
		r.ranges = map[store.Table][]*rot{}
	}
	r.ranges[t] = append(r.ranges[t], &rot{store.Damage{Table: testSpecs()[t].Name, From: from, To: to, Cause: "a test"}, map[string]bool{}})
	slices.SortFunc(r.ranges[t], func(a, b *rot) int { return bytes.Compare(a.From, b.From) })
}

func (r *rotting) loseKey(t store.Table, key []byte) { r.lose(t, key, append(bytes.Clone(key), 0)) }

func (r *rotting) hides(t store.Table, key []byte) *store.Damage {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range r.ranges[t] {
		if x.Covers(key) && !x.rewritten[string(key)] {
			return &x.Damage
		}
	}
	return nil
}

func (r *rotting) Publish(tx *store.Tx) (store.Transno, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, err := r.Device.Publish(tx)
	for _, s := range tx.Steps {
		if s.Kind == store.Delta || len(r.ranges[s.Table]) == 0 {
			continue
		}
		r.ranges[s.Table] = slices.DeleteFunc(slices.Clone(r.ranges[s.Table]), func(x *rot) bool {
			x.rewritten[string(s.Key)] = true
			return bytes.Equal(x.From, s.Key) && string(x.To) == string(s.Key)+"\x00"
		})
	}
	return n, err
}

func (r *rotting) Get(e *env.Env, t store.Table, key []byte) ([]byte, error) {
	if d := r.hides(t, key); d != nil {
		return nil, d
	}
	return r.Device.Get(e, t, key)
}

func (r *rotting) Scan(e *env.Env, t store.Table, from, to []byte, fn func(key, value []byte) bool) (met error) {
	err := r.ScanReadable(e, store.Range{Table: t, From: from, To: to}, fn, func(d *store.Damage) bool {
		met = d
		return false
	})
	if err != nil {
		return err
	}
	return met
}

func (r *rotting) ScanReadable(e *env.Env, keys store.Range, fn func(key, value []byte) bool, damaged func(*store.Damage) bool) error {
	r.mu.Lock()
	ahead := slices.DeleteFunc(slices.Clone(r.ranges[keys.Table]), func(x *rot) bool {
		return x.To != nil && bytes.Compare(x.To, keys.From) <= 0 || keys.To != nil && bytes.Compare(x.From, keys.To) >= 0
	})
	r.mu.Unlock()
	more := true
	upTo := func(key []byte) bool {
		for ; more && len(ahead) > 0 && (key == nil || bytes.Compare(ahead[0].From, key) <= 0); ahead = ahead[1:] {
			more = damaged(&ahead[0].Damage)
		}
		return more
	}
	err := r.Device.Scan(e, keys.Table, keys.From, keys.To, func(key, value []byte) bool {
		more = upTo(key) && (r.hides(keys.Table, key) != nil || fn(key, value))
		return more
	})
	upTo(nil)
	return err
}

func (r *rotting) Verify(context.Context, []byte) ([]byte, int64, error) { return nil, 0, nil }
func (r *rotting) VerifyBytes() int64                                    { return 0 }
func (r *rotting) Damaged() []store.Damage                               { return nil }
