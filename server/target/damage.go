package target

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/store"
)

// forgetDamagedClients removes all exports from the device if one of their records is damaged. Without its export, its reply slots and the
// replay point, a client's requests could run twice or be taken for done. The clients find that they were evicted.
func (t *Target) forgetDamagedClients() (err error) {
	for _, table := range []store.Table{t.o.Clients, t.o.Slots} {
		err = errors.Join(err, t.o.Device.Scan(env.New(), table, nil, nil, func(_, _ []byte) bool { return true }))
	}
	if !errors.Is(err, store.ErrDamaged) {
		return err
	}
	t.o.Log.Error("the records of clients are damaged, so all clients are evicted: stop the target and run strake check --repair",
		"target", t.o.Name, "err", err)
	tx := t.o.Device.Begin(env.New())
	if err := ForgetClients(t.o.Device, t.o.Clients, t.o.Slots, tx); err != nil || tx.Empty() {
		return err
	}
	_, err = Publish(t.o.Device, tx)
	return err
}

// scanReadable scans a table from a key on, and leaves damaged records out.
func scanReadable(kv store.KV, e *env.Env, t store.Table, from []byte, fn func(key, value []byte) bool) error {
	return store.ScanReadable(kv, e, store.Range{Table: t, From: from}, fn, func(*store.Damage) bool { return true })
}

// inspectDamage bounds the ranges of one reply.
const inspectDamage = 256

func (i *Inspector) damage(r *wirepb.InspectReply) {
	v, ok := i.KV.(store.Verifier)
	if !ok {
		return
	}
	all := v.Damaged()
	for _, d := range all[:min(len(all), inspectDamage)] {
		r.Damage = append(r.Damage, &wirepb.DamagedRange{Table: []byte(d.Table), From: d.From, To: d.To, Cause: []byte(d.Cause)})
	}
}

// Damaged lists the first 256 ranges of damage that a running target knows of in its database. A target of an earlier version knows of none.
func (r *RemoteRecords) Damaged(ctx context.Context) (all []store.Damage, err error) {
	reply, err := r.ask(ctx, &wirepb.InspectRequest{Damage: true})
	if status.Of(err) == status.NotExist {
		return nil, nil
	}
	for _, d := range reply.Damage {
		all = append(all, store.Damage{Table: string(d.Table), From: d.From, To: append([]byte(nil), d.To...), Cause: string(d.Cause)})
	}
	return all, err
}
