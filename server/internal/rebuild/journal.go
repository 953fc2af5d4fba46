package rebuild

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// Spec is the journal's table on the MDT's device. Keys are text: "drain/INDEX" and "rebalance" for jobs that are
// under way, with the value 1; "down/INDEX" for an OST that is down, with the milliseconds so far; "parity/…" for
// the scrub of parity, and "mismatch/FID" for what it has found. Values have 8 bytes, big-endian.
func Spec() store.Spec { return store.Spec{Name: "mover"} }

// RebalanceKey is the key of a rebalance.
const RebalanceKey = "rebalance"

// DrainKey is the key of an OST's drain.
func DrainKey(ost layout.OSTIndex) string { return fmt.Sprint("drain/", ost) }

func downKey(ost layout.OSTIndex) string { return fmt.Sprint("down/", ost) }

// Journal keeps what the mover continues with after a restart or a failover.
type Journal struct {
	Device store.KV
	Table  store.Table
	// Writable reports whether all replicas know the table. Until then nothing is stored.
	Writable func() bool
}

// DecodeJournal reads the value of a record.
func DecodeJournal(value []byte) (uint64, error) {
	if len(value) != 8 {
		return 0, fmt.Errorf("a record of the mover with %d bytes", len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

// get returns 0 for a record that is absent or damaged. Its loss costs only time, and the scrub reports the damage.
func (j *Journal) get(key string) uint64 {
	value, _ := j.Device.Get(env.New(), j.Table, []byte(key))
	n, _ := DecodeJournal(value)
	return n
}

// put publishes a record, or removes it if n is 0.
func (j *Journal) put(key string, n uint64) (store.Transno, error) {
	if !j.Writable() || j.get(key) == n {
		return 0, nil
	}
	tx := j.Device.Begin(env.New())
	if n == 0 {
		tx.Delete(j.Table, []byte(key))
	} else {
		tx.Put(j.Table, []byte(key), binary.BigEndian.AppendUint64(nil, n))
	}
	return target.Publish(j.Device, tx)
}

// Running reports whether a job was begun and not ended.
func (j *Journal) Running(key string) bool { return j.get(key) != 0 }

// SetRunning notes the beginning or the end of a job, and waits until that is on disk.
func (j *Journal) SetRunning(ctx context.Context, key string, running bool) error {
	var value uint64
	if running {
		value = 1
	}
	n, err := j.put(key, value)
	if err != nil {
		return err
	}
	return j.Device.WaitCommitted(ctx, n)
}

// Forget removes the downtime of an OST that has left the file system.
func (j *Journal) Forget(ost layout.OSTIndex) error {
	_, err := j.put(downKey(ost), 0)
	return err
}
