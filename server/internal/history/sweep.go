package history

import (
	"bytes"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// sweepRecords is about how many images one step of a sweep reads.
const sweepRecords = 4096

// Sweep is one pass over all images, which removes those that no snapshot reads. It may run beside changes and cuts.
type Sweep struct {
	Images *Images
	// Epochs are the snapshots, and Highest is the highest epoch, at one moment before the pass.
	Epochs  Epochs
	Highest fid.Epoch

	cover int
	from  []byte
}

// Step adds the next removals to tx, and reports whether the pass is complete with them.
func (s *Sweep) Step(tx *store.Tx, e *env.Env) (done bool, err error) {
	h := s.Images
	if s.cover == len(h.Covers) {
		return true, h.Book.DropBefore(tx, s.Epochs.Oldest(s.Highest))
	}
	c := &h.Covers[s.cover]
	var last, next []byte
	var before fid.Epoch // of the previous image of the key last
	freed, read := Usage{}, 0
	err = store.ScanReadable(h.Book.KV, e, store.Range{Table: c.Images, From: s.from}, func(at, image []byte) bool {
		key, epoch := SplitEpoch(at)
		if !bytes.Equal(key, last) {
			if read >= sweepRecords {
				next = bytes.Clone(key)
				return false
			}
			last, before = append(last[:0], key...), 0
		}
		read++
		if epoch <= s.Highest && len(s.Epochs.Within(before, epoch)) == 0 {
			tx.Delete(c.Images, e.Copy(at))
			freed[epoch] += imageBytes(at, image)
			if s.cover == 0 {
				tx.Delete(h.Changes, changeKey(e, key, epoch))
			}
		}
		before = epoch
		return true
	}, func(*store.Damage) bool { return true })
	for epoch, size := range freed {
		h.Book.AddUsage(tx, e, epoch, -size)
	}
	s.from = next
	if next == nil {
		s.cover++
	}
	return false, err
}
