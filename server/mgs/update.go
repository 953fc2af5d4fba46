package mgs

import (
	"context"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// mutation validates one change of the registry and writes it into tx. It returns apply, which makes the same change in memory once tx is
// published, or nil if memory needs none. Both functions run with MGS.mu held. A mutation that leaves tx empty changes nothing.
type mutation func(tx *store.Tx) (apply func(), err error)

// update changes the configuration: it commits a mutation and then announces a new version, so that no peer is woken for a change that a
// crash could undo. A closed MGS refuses with status.Stopping.
func (m *MGS) update(ctx context.Context, e *env.Env, mutate mutation) error {
	changed := false
	err := m.commit(ctx, e, func(tx *store.Tx) (func(), error) {
		if m.closed {
			return nil, status.Stopping
		}
		apply, err := mutate(tx)
		changed = !tx.Empty()
		return apply, err
	})
	if err == nil && changed {
		m.announce()
	}
	return err
}

// commit publishes a mutation and waits until it is on disk. Every write to the MGS's table passes through here.
func (m *MGS) commit(ctx context.Context, e *env.Env, mutate mutation) error {
	m.mu.Lock()
	tx := m.o.KV.Begin(e)
	apply, err := mutate(tx)
	if err != nil || tx.Empty() {
		m.mu.Unlock()
		return err
	}
	transno, err := target.Publish(m.o.KV, tx)
	if err == nil && apply != nil {
		apply()
	}
	m.mu.Unlock()
	if err != nil {
		return err
	}
	return m.o.KV.WaitCommitted(ctx, transno)
}

// announce makes a new version of the configuration, sends it to the peers that wait for one, and returns its number.
func (m *MGS) announce() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.announceLocked()
}

func (m *MGS) announceLocked() uint64 {
	m.version++
	m.wakeLocked(nil)
	return m.version
}

// putMessage adds a wire message to tx as the record of key.
func (m *MGS) putMessage(tx *store.Tx, key []byte, message interface{ MarshalVT() ([]byte, error) }) error {
	value, err := message.MarshalVT()
	tx.Put(m.o.Table, key, value)
	return err
}
