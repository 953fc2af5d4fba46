package history

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// Book is a target's table "snapshots". Its owner adds keys with other first letters.
//
//	"e"              the highest epoch so far, 4 bytes
//	"l" table from   a Loss as JSON
//	"u" epoch (4)    the bytes that the images of the epoch take, 8 bytes
type Book struct {
	KV    store.KV
	Table store.Table
}

// BookSpec is the table of a Book.
func BookSpec() store.Spec { return store.Spec{Name: "snapshots", Merger: sum{}} }

// The first letters of a Book's keys.
const (
	keyHighest = 'e'
	keyLoss    = 'l'
	keyUsage   = 'u'
)

// EpochBytes is the length of an epoch in a key.
const EpochBytes = 4

// AppendEpoch appends an epoch to a key.
func AppendEpoch(key []byte, epoch fid.Epoch) []byte {
	return binary.BigEndian.AppendUint32(key, uint32(epoch))
}

// SplitEpoch takes the epoch off the end of a key. It is 0 if the key is too short.
func SplitEpoch(key []byte) (rest []byte, epoch fid.Epoch) {
	at := len(key) - EpochBytes
	if at < 0 {
		return key, 0
	}
	return key[:at], fid.Epoch(binary.BigEndian.Uint32(key[at:]))
}

// Each calls fn for the readable records whose keys begin with a letter, and reports whether others may be damaged.
func (b Book) Each(letter byte, fn func(key, value []byte)) (damaged bool, err error) {
	keys := store.Range{Table: b.Table, From: []byte{letter}, To: []byte{letter + 1}}
	err = store.ScanReadable(b.KV, env.New(), keys, func(key, value []byte) bool {
		fn(key[1:], value)
		return true
	}, func(*store.Damage) bool {
		damaged = true
		return true
	})
	return damaged, err
}

// Highest is the highest epoch of which the table has a trace.
func (b Book) Highest() (highest fid.Epoch, err error) {
	usage, err := b.Usage()
	if err != nil {
		return 0, err
	}
	for epoch := range usage {
		highest = max(highest, epoch)
	}
	_, err = b.Each(keyHighest, func(_, value []byte) {
		_, epoch := SplitEpoch(value)
		highest = max(highest, epoch)
	})
	return highest, err
}

// PutHighest stores the highest epoch.
func (b Book) PutHighest(tx *store.Tx, epoch fid.Epoch) {
	tx.Put(b.Table, []byte{keyHighest}, AppendEpoch(nil, epoch))
}

// Usage is bytes by the epoch in which they were retained.
type Usage map[fid.Epoch]int64

// Usage reads the space that the images take.
func (b Book) Usage() (Usage, error) {
	usage := Usage{}
	_, err := b.Each(keyUsage, func(key, value []byte) {
		_, epoch := SplitEpoch(key)
		usage[epoch] = numberOf(value)
	})
	return usage, err
}

// AddUsage adds to the bytes of an epoch.
func (b Book) AddUsage(tx *store.Tx, e *env.Env, epoch fid.Epoch, bytes int64) {
	if bytes != 0 {
		key := AppendEpoch(append(e.Alloc(1 + EpochBytes)[:0], keyUsage), epoch)
		tx.Delta(b.Table, key, binary.BigEndian.AppendUint64(e.Alloc(8)[:0], uint64(bytes)))
	}
}

// DropBefore removes the usage and the losses of the epochs before oldest, once their images are gone.
func (b Book) DropBefore(tx *store.Tx, oldest fid.Epoch) error {
	usage, err := b.Usage()
	if err != nil {
		return err
	}
	for epoch := range usage {
		if epoch < oldest {
			tx.Delete(b.Table, AppendEpoch([]byte{keyUsage}, epoch))
		}
	}
	losses, err := b.Losses()
	for _, l := range losses {
		if l.Epoch < oldest {
			tx.Delete(b.Table, l.key())
		}
	}
	return err
}

// sum is the Merger of a Book: deltas are added, and a sum of 0 has no record.
type sum struct{}

func numberOf(b []byte) int64 {
	if len(b) != 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b))
}

func (sum) Combine(dst, a, b []byte) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(numberOf(a)+numberOf(b)))
}

func (s sum) Apply(dst, base, delta []byte) []byte {
	if numberOf(base)+numberOf(delta) == 0 {
		return dst
	}
	return s.Combine(dst, base, delta)
}

// Loss says that the keys in [From, To) of a table may have lost records that the snapshots up to Epoch need.
type Loss struct {
	Table string
	// A nil To is the table's end.
	From, To []byte
	Epoch    fid.Epoch
	// Transno is an OST's newest when the loss was noted.
	Transno uint64 `json:",omitempty"`
}

func (l *Loss) key() []byte {
	return slices.Concat([]byte{keyLoss}, []byte(l.Table), []byte{0}, l.From, l.To)
}

// Affects reports whether the snapshot of an epoch may lack records in [from, to) of a table.
func (l *Loss) Affects(table string, from, to []byte, epoch fid.Epoch) bool {
	if l.Table != table || epoch > l.Epoch {
		return false
	}
	endsAfterFrom := l.To == nil || bytes.Compare(from, l.To) < 0
	return bytes.Compare(l.From, to) < 0 && endsAfterFrom
}

// Losses reads the losses.
func (b Book) Losses() (all []Loss, err error) {
	_, err = b.Each(keyLoss, func(_, value []byte) {
		var l Loss
		if json.Unmarshal(value, &l) == nil {
			all = append(all, l)
		}
	})
	return all, err
}

// PutLoss stores a loss.
func (b Book) PutLoss(tx *store.Tx, l Loss) {
	value, _ := json.Marshal(l) // It has only plain fields.
	tx.Put(b.Table, l.key(), value)
}

// Epochs are those of the snapshots that exist, in ascending order.
type Epochs []fid.Epoch

// Within returns those in (after, upTo]: the snapshots that read an image of the epoch upTo, if the key's image before it
// is of the epoch after.
func (s Epochs) Within(after, upTo fid.Epoch) Epochs {
	from, _ := slices.BinarySearch(s, after+1)
	to, _ := slices.BinarySearch(s, upTo+1)
	return s[from:max(from, to)]
}

// Has reports whether the snapshot of an epoch exists.
func (s Epochs) Has(epoch fid.Epoch) bool { return len(s.Within(epoch-1, epoch)) > 0 }

// Oldest is the first epoch, or the one after highest if there is none.
func (s Epochs) Oldest(highest fid.Epoch) fid.Epoch {
	if len(s) == 0 {
		return highest + 1
	}
	return s[0]
}
