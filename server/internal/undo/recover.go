package undo

import (
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
)

// BeforeResize implements ofd.Preserver.
func (s *Store) BeforeResize(e *env.Env, id fid.ObjectID, was ofd.Attr) error {
	epochs := s.state.Load().epochs
	if len(epochs) == 0 {
		return nil
	}
	newest := epochs[len(epochs)-1]
	saved := false
	err := s.o.Device.Scan(e, s.o.Tables, headerKey(id, newest), objectKey(id, keySegment), func(_, _ []byte) bool {
		saved = true
		return false
	})
	if errors.Is(err, store.ErrDamaged) { // The object's next use makes a loss of it.
		return nil
	}
	if err != nil || saved {
		return err
	}
	tx := s.o.Device.Begin(e)
	h := headerOf(&was)
	tx.Put(s.o.Tables, headerKey(id, newest), h.encode())
	_, err = s.publish(tx)
	return err
}

// Forgotten implements ofd.Preserver. The lost commits may have had images, so all versions become void.
func (s *Store) Forgotten(e *env.Env, id fid.ObjectID) error {
	tx := s.o.Device.Begin(e)
	void := header{trust: trustNone, transno: 1} // The transno says that the object has been written.
	for _, epoch := range s.state.Load().epochs {
		tx.Put(s.o.Tables, headerKey(id, epoch), void.encode())
	}
	_, err := s.publish(tx)
	return err
}
