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

// sweptImage is an image that a sweep has read.
type sweptImage struct {
	// at is its key in the table of images.
	at   []byte
	size int64
	// before is the epoch of the previous image of the same live key, or 0.
	before fid.Epoch
}

// Step adds the next removals to tx, and reports whether the pass is complete with them.
func (s *Sweep) Step(tx *store.Tx, e *env.Env) (done bool, err error) {
	h := s.Images
	if s.cover == len(h.Covers) {
		return true, h.Book.DropBefore(tx, s.Epochs.Oldest(s.Highest))
	}
	c := &h.Covers[s.cover]
	images, next, err := s.readPage(e, c)
	// Tables.Homes is read without the inode whose FID is in its key, and so also in snapshots that do not have that inode.
	readThroughInode := s.cover > 0 && c.Name != homesName
	freed, births := Usage{}, map[string]fid.Epoch{}
	for _, image := range images {
		key, epoch := SplitEpoch(image.at)
		after := image.before // Only the snapshots in (after, epoch] read the image.
		if after == 0 && readThroughInode && len(key) >= fid.KeySize {
			owner := key[:fid.KeySize]
			if _, known := births[string(owner)]; !known {
				births[string(owner)] = h.birthOf(e, owner)
			}
			after = births[string(owner)]
		}
		if epoch > s.Highest || len(s.Epochs.Within(after, epoch)) > 0 {
			continue
		}
		tx.Delete(c.Images, image.at)
		freed[epoch] += image.size
		if s.cover == 0 {
			tx.Delete(h.Changes, changeKey(e, key, epoch))
		}
	}
	for epoch, size := range freed {
		h.Book.AddUsage(tx, e, epoch, -size)
	}
	s.from = next
	if next == nil {
		s.cover++
	}
	return false, err
}

// readPage reads all images of the next live keys. next is the key that follows them, or nil.
func (s *Sweep) readPage(e *env.Env, c *Cover) (images []sweptImage, next []byte, err error) {
	var last []byte
	var before fid.Epoch
	err = store.ScanReadable(s.Images.Book.KV, e, store.Range{Table: c.Images, From: s.from}, func(at, image []byte) bool {
		key, epoch := SplitEpoch(at)
		if !bytes.Equal(key, last) {
			if len(images) >= sweepRecords {
				next = bytes.Clone(key)
				return false
			}
			last = append(last[:0], key...)
			before = 0
		}
		images = append(images, sweptImage{at: e.Copy(at), size: imageBytes(at, image), before: before})
		before = epoch
		return true
	}, func(*store.Damage) bool { return true })
	return images, next, err
}

// birthOf returns the epoch in which an inode was made, or 0 if its images do not tell. The snapshots up to that epoch do not have the inode,
// so they read none of its entries, attributes and data. The images of those do not tell the epoch: see Recorder.ownerIsNew.
func (h *Images) birthOf(e *env.Env, inode []byte) (born fid.Epoch) {
	err := h.Book.KV.Scan(e, h.Covers[0].Images, inode, imageKey(e, inode, fid.MaxEpoch+1), func(at, image []byte) bool {
		if len(image) == 1 && image[0] == imageAbsent {
			_, born = SplitEpoch(at)
		}
		return false
	})
	if err != nil {
		return 0
	}
	return born
}
