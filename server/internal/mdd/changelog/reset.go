package changelog

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
)

// lostIndexes is how many indexes Reset passes over: more than a log can hold.
const lostIndexes = 1 << 32

// Reset empties a damaged log and drops its users, who have to notice that changes are missing. No index and no user's number is given
// twice. o.Device must scan around damage. It may be repeated after an interruption.
func Reset(ctx context.Context, o Options) error {
	h := header{mask: changelog.Default}
	var gone uint64
	var lastID uint32
	var users [][]byte
	err := o.Device.Scan(env.New(), o.Users, nil, nil, func(k, v []byte) bool {
		u, _ := decodeUser(k, v, &h) // One that does not decode tells nothing.
		gone = max(gone, u.done)
		lastID = max(lastID, u.id)
		users = append(users, bytes.Clone(k))
		return true
	})
	h.gone = max(h.gone, gone)
	h.lastID = max(h.lastID, lastID)
	for from, done := []byte(nil), false; err == nil && !done; {
		if err = o.Device.Throttle(ctx, true); err != nil {
			break
		}
		e := env.New()
		tx := o.Device.Begin(e)
		err = o.Device.Scan(e, o.Records, from, nil, func(k, _ []byte) bool {
			from = bytes.Clone(k)
			if len(k) == store.SeriesKey {
				h.gone = max(h.gone, binary.BigEndian.Uint64(k))
			}
			tx.Delete(o.Records, from)
			return len(tx.Steps) < purgeBatch
		})
		if done = tx.Empty(); done {
			h.gone = h.gone + lostIndexes
			h.lastID = h.lastID + RestoredUsers
		}
		for _, k := range users {
			tx.Delete(o.Users, k)
		}
		tx.Put(o.Users, userKey(0), h.encode())
		if err == nil {
			_, err = o.Publish(tx)
		}
	}
	return err
}
