package history

import (
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// Cover is a covered table and the table of its images.
//
// An image's key is the live key and the epoch (4 bytes). An epoch's first byte is 0, and names have no such byte, so the
// images of one key lie together. Its value is a byte for its kind, and then the old value.
type Cover struct {
	// Name is that of the live table.
	Name         string
	Live, Images store.Table
}

// ImagesName is the name of the table that has the images of a covered one.
func ImagesName(live string) string { return live + "_history" }

// ChangesName is the name of the table of changes. Its keys are an epoch and a key of the first covered table.
const ChangesName = "changes"

// The kinds of images.
const (
	imageAbsent byte = iota
	imageValue
	// imageLost stands for a value that could not be read.
	imageLost
)

// recordOverhead is about what the database needs for a record besides its key and value.
const recordOverhead = 24

// Images is the history of one device. Its fields are set before its first use.
type Images struct {
	Book Book
	// Covers begins with the table of inodes. A key of another one belongs to the inode whose FID it begins with.
	Covers  []Cover
	Changes store.Table
	Losses  []Loss
}

func (h *Images) coverOf(live store.Table) *Cover {
	for i := range h.Covers {
		if h.Covers[i].Live == live {
			return &h.Covers[i]
		}
	}
	return nil
}

func imageKey(e *env.Env, key []byte, epoch fid.Epoch) []byte {
	return AppendEpoch(append(e.Alloc(len(key) + EpochBytes)[:0], key...), epoch)
}

func changeKey(e *env.Env, key []byte, epoch fid.Epoch) []byte {
	return append(AppendEpoch(e.Alloc(EpochBytes + len(key))[:0], epoch), key...)
}

func imageBytes(key, value []byte) int64 { return int64(len(key) + len(value) + recordOverhead) }

// Recorder adds images to transactions. It belongs to one goroutine, and the zero value is ready.
type Recorder struct {
	h     *Images
	e     *env.Env
	tx    *store.Tx
	epoch fid.Epoch
	added int64
	// kinds has the kind of image of each short key that this transaction has met.
	kinds map[shortKey]byte
}

// shortKey is a key of a table whose keys have one length.
type shortKey struct {
	table store.Table
	key   [fid.KeySize + 8]byte
	size  int
}

// HasImage reports whether the inode with this key has been saved in an epoch.
func (h *Images) HasImage(e *env.Env, inode []byte, epoch fid.Epoch) bool {
	_, err := h.Book.KV.Get(e, h.Covers[0].Images, imageKey(e, inode, epoch))
	return err == nil
}

// Record adds to tx the images that its steps need in an epoch, and those of the inodes with the keys in touched.
func (r *Recorder) Record(h *Images, e *env.Env, tx *store.Tx, epoch fid.Epoch, touched ...[]byte) error {
	if r.kinds == nil {
		r.kinds = map[shortKey]byte{}
	}
	clear(r.kinds)
	r.h = h
	r.e = e
	r.tx = tx
	r.epoch = epoch
	r.added = 0
	inodes := &h.Covers[0]
	for _, key := range touched {
		if err := r.save(inodes, key); err != nil {
			return err
		}
	}
	steps := tx.Steps // Images are appended behind them.
	for i := range steps {
		s := &steps[i]
		if s.Table != inodes.Live {
			continue
		}
		if s.Kind == store.Delta { // A directory changes often, so it mostly has its image. That spares save's read of the live value.
			if _, found := r.imageKind(s.Key); found {
				continue
			}
		}
		if err := r.save(inodes, s.Key); err != nil {
			return err
		}
	}
	for i := range steps {
		if c := h.coverOf(steps[i].Table); c != nil && c != inodes && !r.ownerIsNew(steps[i].Key) {
			if err := r.save(c, steps[i].Key); err != nil {
				return err
			}
		}
	}
	h.Book.AddUsage(tx, e, epoch, r.added)
	return nil
}

func shortKeyOf(c *Cover, key []byte) (k shortKey, fits bool) {
	k.table = c.Live
	k.size = len(key)
	return k, copy(k.key[:], key) == len(key)
}

// ownerIsNew reports whether a key belongs to an inode that was made in this epoch. No snapshot reads such a key.
func (r *Recorder) ownerIsNew(key []byte) bool {
	if len(key) < fid.KeySize {
		return false
	}
	kind, found := r.imageKind(key[:fid.KeySize])
	return found && kind == imageAbsent
}

// imageKind returns the kind of the image that an inode has in this epoch, if it has a readable one.
func (r *Recorder) imageKind(key []byte) (kind byte, found bool) {
	inodes := &r.h.Covers[0]
	k, _ := shortKeyOf(inodes, key)
	if kind, known := r.kinds[k]; known {
		return kind, true
	}
	image, err := r.h.Book.KV.Get(r.e, inodes.Images, imageKey(r.e, key, r.epoch))
	if err != nil || len(image) == 0 {
		return 0, false
	}
	r.kinds[k] = image[0]
	return image[0], true
}

// save adds a key's image, unless it has one in this epoch.
func (r *Recorder) save(c *Cover, key []byte) error {
	k, fits := shortKeyOf(c, key)
	if _, known := r.kinds[k]; known && fits {
		return nil
	}
	kv := r.h.Book.KV
	value, err := kv.Get(r.e, c.Live, key)
	kind := imageValue
	switch {
	case errors.Is(err, store.ErrNotFound):
		kind = imageAbsent
	case errors.Is(err, store.ErrDamaged):
		kind = imageLost
	case err != nil:
		return err
	}
	at := imageKey(r.e, key, r.epoch)
	switch image, err := kv.Get(r.e, c.Images, at); {
	case err == nil && len(image) > 0:
		kind = image[0]
	case errors.Is(err, store.ErrNotFound):
		r.put(c, at, kind, value)
	case err == nil || errors.Is(err, store.ErrDamaged): // The live value may be newer than a lost image.
		kind = imageLost
		r.put(c, at, kind, nil)
	default:
		return err
	}
	if fits {
		r.kinds[k] = kind
	}
	return nil
}

func (r *Recorder) put(c *Cover, at []byte, kind byte, value []byte) {
	image := append(append(r.e.Alloc(1 + len(value))[:0], kind), value...)
	r.tx.Put(c.Images, at, image)
	r.added += imageBytes(at, image)
	if c == &r.h.Covers[0] {
		key, _ := SplitEpoch(at)
		r.tx.Put(r.h.Changes, changeKey(r.e, key, r.epoch), image[:1])
	}
}

// noteDamage adds to tx the loss that follows if a repair forgets d. It does nothing for other tables than h's.
func (h *Images) noteDamage(tx *store.Tx, d *store.Damage, highest fid.Epoch) {
	l := Loss{Table: d.Table, From: d.From, To: d.To, Epoch: highest}
	concerns := d.Table == ChangesName
	for _, c := range h.Covers {
		if d.Table == c.Name || d.Table == ImagesName(c.Name) {
			concerns = true
			l.Table = c.Name
		}
	}
	if concerns && highest > 0 {
		h.Book.PutLoss(tx, l)
	}
}
