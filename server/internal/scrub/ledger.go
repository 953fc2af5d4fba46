package scrub

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// Spec is the table that holds a target's ledger and the state of its scrubber:
//
//	"e" FID (16) object (12) kind    an Entry as JSON
//	"f"                              when the ledger was last full, in RFC 3339
//	"s"                              a state as JSON
func Spec() store.Spec { return store.Spec{Name: "scrub"} }

// Kind says what is wrong with a file.
type Kind string

// The kinds of entries. Users see these words.
const (
	KindChecksum Kind = "checksum" // bytes of an object fail their checksum or cannot be read
	KindShort    Kind = "short"    // an object's file is shorter than its record
	KindMissing  Kind = "missing"  // an object's file is gone
	KindRecord   Kind = "record"   // a record of the file in the database is damaged or lost
	KindSpliced  Kind = "spliced"  // after a restore, the file's first bytes are older than the rest
	KindSnapshot Kind = "snapshot" // bytes that only a snapshot has are damaged or missing
	KindOutdated Kind = "outdated" // the OST was rolled back to a state that may lack changes of the object
)

// Key identifies an entry. A target has one entry for each file or object and kind, however many blocks are damaged.
type Key struct {
	Kind Kind
	// File is zero if the object's owner is not known. Object is zero on an MDT.
	File   fid.FID
	Object fid.ObjectID
}

// Entry is one damaged file.
type Entry struct {
	Key `json:"-"`
	// Offset is the first damaged byte that was met, in the object or on the MDT.
	Offset uint64
	// Detail says what is wrong, for people.
	Detail string
	// Evidence is whatever the target needs for Recheck.
	Evidence []byte
	// Found is set by the ledger.
	Found time.Time
}

func (k Key) stored() []byte {
	return append(k.Object.AppendKey(k.File.AppendKey([]byte{'e'})), k.Kind...)
}

// parse is the reverse of stored.
func (k *Key) parse(b []byte) bool {
	const objectAt, kindAt = 1 + fid.KeySize, 1 + fid.KeySize + fid.ObjectKeySize
	if len(b) <= kindAt {
		return false
	}
	file, err1 := fid.FromKey(b[1:objectAt])
	object, err2 := fid.ObjectFromKey(b[objectAt:kindAt])
	*k = Key{Kind: Kind(b[kindAt:]), File: file, Object: object}
	return err1 == nil && err2 == nil
}

// DecodeEntry reads a record of a table of Spec; false if it is no entry.
func DecodeEntry(key, value []byte) (entry Entry, ok bool) {
	ok = len(key) > 0 && key[0] == 'e' && entry.Key.parse(key) && json.Unmarshal(value, &entry) == nil
	return entry, ok
}

// MaxEntries bounds a ledger. Further damage is counted but not listed, until entries leave.
const MaxEntries = 100_000

// fullKey is the key of Ledger.wasFull.
const fullKey = "f"

// MaxNews bounds the finds of one report, each of which becomes an event.
const MaxNews = 32

// Ledger is a target's list of damaged files. It is safe for concurrent use, and only OpenLedger waits for the disk.
type Ledger struct {
	kv    store.KV
	table store.Table
	log   *slog.Logger

	mu       sync.Mutex
	entries  map[Key]Entry // guarded by mu
	sorted   []Entry       // the entries, oldest first; nil until somebody asks; guarded by mu
	news     []Entry       // that no report has taken yet, MaxNews at most; guarded by mu
	entered  uint64        // guarded by mu
	unlisted int64         // reports that found the ledger full; guarded by mu
	wasFull  time.Time     // when an entry last left a full ledger; guarded by mu
}

// OpenLedger reads the ledger from a table of Spec. It passes over damaged entries, which the next pass finds again.
// log should name the target.
func OpenLedger(kv store.KV, table store.Table, log *slog.Logger) (*Ledger, error) {
	l := &Ledger{kv: kv, table: table, log: log, entries: make(map[Key]Entry)}
	keys := store.Range{Table: table, From: []byte("e"), To: []byte(stateKey)}
	err := store.ScanReadable(kv, env.New(), keys, func(key, value []byte) bool {
		if entry, ok := DecodeEntry(key, value); ok {
			l.entries[entry.Key] = entry
		} else if string(key) == fullKey && l.wasFull.UnmarshalText(value) != nil {
			l.wasFull = time.Now()
		}
		return true
	}, func(*store.Damage) bool { return true })
	if err != nil {
		return nil, fmt.Errorf("scrub: list of damaged files: %w", err)
	}
	return l, nil
}

// Report enters and logs damage, unless the ledger has its key already.
func (l *Ledger) Report(entry Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.entries[entry.Key]; known {
		return
	}
	if len(l.entries) >= MaxEntries {
		l.unlisted++
		return
	}
	if !utf8.ValidString(entry.Detail) { // It may hold a name, which JSON would change.
		entry.Detail = strconv.Quote(entry.Detail)
	}
	entry.Found = time.Now()
	entry.Evidence = bytes.Clone(entry.Evidence)
	l.entries[entry.Key] = entry
	l.entered++
	if l.sorted != nil {
		l.sorted = append(l.sorted, entry)
	}
	if len(l.news) < MaxNews {
		l.news = append(l.news, entry)
	}
	args := []any{"kind", string(entry.Kind), "fid", entry.File.String(), "offset", entry.Offset, "detail", entry.Detail}
	if entry.Object != (fid.ObjectID{}) {
		args = append(args, "object", entry.Object.String())
	}
	l.log.Error("damaged file: it is repaired if a mirror has a sound copy; restore from a backup the files that 'lfs find --damaged' keeps listing", args...)
	l.storeLocked(entry.Key, &entry)
}

// Forget removes an entry, if there is one.
func (l *Ledger) Forget(key Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forgetLocked(key)
}

// forgetEntry is Forget, unless the entry has been replaced by a newer one.
func (l *Ledger) forgetEntry(entry Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.entries[entry.Key].Found.Equal(entry.Found) {
		l.forgetLocked(entry.Key)
	}
}

func (l *Ledger) forgetLocked(key Key) {
	if _, known := l.entries[key]; known {
		delete(l.entries, key)
		l.unlisted = 0
		l.sorted = nil
		l.storeLocked(key, nil)
	}
}

func (l *Ledger) takeNews() (news []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	news = l.news
	l.news = nil
	return news
}

// storeLocked writes an entry, or deletes it if entry is nil. A device that is stopped or read-only keeps the change in memory only.
func (l *Ledger) storeLocked(key Key, entry *Entry) {
	tx := l.kv.Begin(env.New())
	if entry == nil {
		tx.Delete(l.table, key.stored())
		if len(l.entries) == MaxEntries-1 {
			l.wasFull = time.Now()
			tx.Put(l.table, []byte(fullKey), l.wasFull.AppendFormat(nil, time.RFC3339Nano))
		}
	} else {
		value, _ := json.Marshal(entry) // An Entry has nothing that JSON refuses.
		tx.Put(l.table, key.stored(), value)
	}
	_, _ = target.Publish(l.kv, tx)
}

// Entries lists the ledger, oldest first.
func (l *Ledger) Entries() []Entry { return slices.Clone(l.oldest(MaxEntries)) }

// oldest returns up to n entries, which the caller must not change.
func (l *Ledger) oldest(n int) []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sorted == nil {
		l.sorted = slices.SortedFunc(maps.Values(l.entries), func(a, b Entry) int {
			if c := a.Found.Compare(b.Found); c != 0 {
				return c
			}
			return bytes.Compare(a.stored(), b.stored())
		})
	}
	return l.sorted[:min(n, len(l.sorted))]
}

// fullSince reports whether the ledger has been full at any time after t. It may then lack damage that was reported since.
func (l *Ledger) fullSince(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries) >= MaxEntries || l.wasFull.After(t)
}

// Count returns the number of entries, and of the reports that found the ledger full.
func (l *Ledger) Count() (entries int, unlisted int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries), l.unlisted
}

// Entered counts the entries that Report has made.
func (l *Ledger) Entered() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entered
}

// Lookup returns the entry of a key, if there is one.
func (l *Ledger) Lookup(key Key) (Entry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry, ok := l.entries[key]
	return entry, ok
}

// Has reports whether there is an entry of a kind.
func (l *Ledger) Has(kind Kind) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key := range l.entries {
		if key.Kind == kind {
			return true
		}
	}
	return false
}
