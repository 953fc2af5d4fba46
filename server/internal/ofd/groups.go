package ofd

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/store"
)

// MaxGroups bounds the groups that are kept, one for each MDT: a request can name any number.
const MaxGroups = 4096

// Groups knows which ids each MDT has been given.
type Groups struct {
	target string

	mu   sync.RWMutex
	byID map[uint32]*group // guarded by mu
}

// group is the objects of one MDT.
type group struct {
	id    uint32
	mu    longlock.Mutex // held while objects are created, or orphans destroyed
	last  atomic.Uint64  // the last id that was created, and is on disk
	fresh atomic.Uint64  // ids in (fresh, last] may be written without a mark
}

// get returns a group. An unknown one has no objects.
func (s *Groups) get(id uint32) *group {
	s.mu.RLock()
	g := s.byID[id]
	s.mu.RUnlock()
	if g != nil {
		return g
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if g = s.byID[id]; g != nil {
		return g
	}
	g = &group{id: id}
	if len(s.byID) < MaxGroups {
		s.byID[id] = g
	}
	return g
}

func (s *Groups) all() []*group {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.byID))
}

// LastID is the last id that was created in a group.
func (s *Groups) LastID(group uint32) uint64 { return s.get(group).last.Load() }

// isFresh reports whether an object may be written without a mark of its own.
func (s *Groups) isFresh(id fid.ObjectID) bool { return id.ID > s.get(id.Group).fresh.Load() }

// CheckCreated returns an error of kind NotExist for an object that was never created, and nil for one that exists or
// was destroyed.
func (s *Groups) CheckCreated(id fid.ObjectID) error {
	if id.ID <= s.LastID(id.Group) {
		return nil
	}
	return status.Errorf(status.NotExist, "%s: object %v was never made", s.target, id)
}

// load reads TableGroups, and reports whether some groups may be lost.
func (s *Groups) load(kv store.KV) (damaged bool, err error) {
	noteLost := func(key []byte) bool {
		damaged = true
		if len(key) == groupKeySize {
			s.get(binary.BigEndian.Uint32(key)) // So that recovery walks its files.
		}
		return true
	}
	err = store.ScanReadable(kv, env.New(), store.Range{Table: TableGroups}, func(k, v []byte) bool {
		id, stored, err := DecodeGroup(k, v)
		if err != nil {
			return noteLost(k)
		}
		g := s.get(id)
		g.last.Store(stored.Last)
		g.fresh.Store(stored.Fresh)
		return true
	}, func(d *store.Damage) bool { return noteLost(d.From) })
	return damaged, err
}

// GroupRecord is a value of TableGroups. Its key is the group (4 bytes). Both are big-endian:
//
//	0  1  version
//	1  8  the last id that was created
//	9  8  the start of the fresh range, which is (Fresh, Last]
type GroupRecord struct {
	Last, Fresh uint64
}

const (
	groupKeySize = 4
	groupSize    = 17
)

func (g *group) record() GroupRecord { return GroupRecord{Last: g.last.Load(), Fresh: g.fresh.Load()} }

func groupKey(id uint32) []byte { return binary.BigEndian.AppendUint32(nil, id) }

// putGroup adds a group's record to tx.
func putGroup(tx *store.Tx, id uint32, r GroupRecord) {
	v := make([]byte, groupSize)
	v[0] = tableVersion
	binary.BigEndian.PutUint64(v[1:], r.Last)
	binary.BigEndian.PutUint64(v[9:], r.Fresh)
	tx.Put(TableGroups, groupKey(id), v)
}

// DecodeGroup reads a record of TableGroups.
func DecodeGroup(k, v []byte) (id uint32, r GroupRecord, err error) {
	r = GroupRecord{Last: uint64At(v, 1), Fresh: uint64At(v, 9)}
	if len(k) != groupKeySize || len(v) != groupSize || v[0] != tableVersion || r.Fresh > r.Last {
		return 0, GroupRecord{}, fmt.Errorf("a group of %d and %d bytes, or of a version that is not known", len(k), len(v))
	}
	return binary.BigEndian.Uint32(k), r, nil
}
