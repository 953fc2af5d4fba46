package snapshot

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/snapshots"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/store"
)

// keyGone and an epoch are the key in the book of a snapshot that is gone. The value is its history.Snapshot as JSON.
const keyGone = 'g'

func goneKey(epoch fid.Epoch) []byte { return history.AppendEpoch([]byte{keyGone}, epoch) }

// markGone takes a snapshot out of the list that a restore has brought back, and whose bytes an OST has dropped on the MDT's order.
func (m *Manager) markGone(epoch fid.Epoch) error {
	m.editing.Lock()
	shown := m.catalog.List().Shown()
	i := slices.IndexFunc(shown, func(s *history.Snapshot) bool { return s.Epoch == epoch })
	if i < 0 {
		m.editing.Unlock()
		return nil
	}
	s := shown[i]
	value, _ := json.Marshal(history.Snapshot{Name: s.Name, Epoch: s.Epoch, MadeNs: s.MadeNs, Class: s.Class}) // It has only plain fields.
	err := m.commit(func(tx *store.Tx) {
		m.catalog.Delete(tx, s)
		tx.Put(m.catalog.Book.Table, goneKey(epoch), value)
	})
	if err == nil {
		m.forget(epoch)
	}
	m.editing.Unlock()
	if err != nil {
		return err
	}
	const cause = "it was destroyed after the backup from which the MDT was restored"
	m.o.Log.Warn("a snapshot is gone: "+cause, "name", s.Name)
	m.o.Stats.Note(stats.Event{Kind: stats.EventChange, Subject: "the snapshot " + s.Name, Title: "is gone", Cause: cause})
	return m.recall(m.life, s.Slot, fid.SlotList)
}

// gone returns the snapshots of markGone that nobody has destroyed since.
func (m *Manager) gone() (list []history.Snapshot, err error) {
	_, err = m.catalog.Book.Each(keyGone, func(_, value []byte) {
		var s history.Snapshot
		if json.Unmarshal(value, &s) == nil {
			list = append(list, s)
		}
	})
	return list, err
}

func (m *Manager) describeGone() (list []snapshots.Info, err error) {
	gone, err := m.gone()
	for _, s := range gone {
		list = append(list, snapshots.Info{Name: s.Name, Made: time.Unix(0, s.MadeNs).UTC(), Class: s.Class})
	}
	return list, err
}

// forgetGone removes the record of a snapshot that is gone. With preview it only checks that there is one.
func (m *Manager) forgetGone(name string, preview bool) error {
	gone, err := m.gone()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(gone, func(s history.Snapshot) bool { return s.Name == name })
	switch {
	case i < 0:
		return snapshots.NotFound(name)
	case preview:
		return nil
	}
	return m.commit(func(tx *store.Tx) { tx.Delete(m.catalog.Book.Table, goneKey(gone[i].Epoch)) })
}

// dropGone adds to tx the end of a gone snapshot's record, when a new snapshot takes its name. Otherwise the advice to destroy the gone
// one would hit the new one.
func (m *Manager) dropGone(tx *store.Tx, name string) {
	gone, _ := m.gone() // A device that cannot be read fails the commit too.
	for _, s := range gone {
		if s.Name == name {
			tx.Delete(m.catalog.Book.Table, goneKey(s.Epoch))
		}
	}
}
