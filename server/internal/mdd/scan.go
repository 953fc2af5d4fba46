package mdd

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// InodeScanSlice is how many inodes an InodeScan reads at a time.
const InodeScanSlice = 512

// InodeScan reads inodes in slices, and holds nothing of the database in between. A copy goes on from the same
// place, but shares the memory of the slices.
type InodeScan struct {
	// From is the first key that has not been read, nil at the end.
	From []byte
	// Damage is the first error of a record that was passed over.
	Damage error

	kv    store.KV
	table store.Table
	e     *env.Env
	// index is nil for a scan of all inodes.
	index *Index
	osts  []layout.OSTIndex
	// scanned may be nil.
	scanned *stats.Counter
}

// NewInodeScan returns a scan of the table of inodes, in order of FID, that begins behind after.
func NewInodeScan(kv store.KV, table store.Table, after fid.FID) *InodeScan {
	return &InodeScan{kv: kv, table: table, e: env.New(), From: KeyAfter(after)}
}

// ScanInodes is NewInodeScan that counts in InodesScanned.
func (ns *Namespace) ScanInodes(after fid.FID) *InodeScan {
	s := NewInodeScan(ns.KV, ns.Tables.Inode, after)
	s.scanned = ns.InodesScanned
	return s
}

// ScanUsers is ScanInodes for the inodes that need one of the OSTs. While the index is not complete, the scan has all others too.
func (ns *Namespace) ScanUsers(osts []layout.OSTIndex, after fid.FID) *InodeScan {
	s := ns.ScanInodes(after)
	s.index = ns.Index
	s.osts = osts
	return s
}

// KeyAfter is the first key behind that of f.
func KeyAfter(f fid.FID) []byte { return append(f.AppendKey(nil), 0) }

// Next returns the next slice, in the memory of inodes. It is valid until the next call.
func (s *InodeScan) Next(inodes []record.Inode) ([]record.Inode, error) {
	inodes, err := s.next(inodes)
	if s.scanned != nil {
		s.scanned.Add(int64(len(inodes)))
	}
	return inodes, err
}

func (s *InodeScan) next(inodes []record.Inode) ([]record.Inode, error) {
	s.e.Reset()
	if s.index != nil {
		if files, next, ok := s.index.usersOf(s.e, s.osts, s.From); ok {
			s.From = next
			return s.get(inodes[:0], files)
		}
	}
	keys := store.Range{Table: s.table, From: s.From}
	s.From = nil
	inodes = inodes[:0]
	err := store.ScanReadable(s.kv, s.e, keys, func(key, value []byte) bool {
		if len(inodes) == InodeScanSlice {
			s.From = bytes.Clone(key)
			return false
		}
		var n record.Inode
		if err := n.DecodeRecord(key, s.e.Copy(value)); err != nil {
			s.Damage = cmp.Or(s.Damage, err)
		} else {
			inodes = append(inodes, n)
		}
		return true
	}, func(d *store.Damage) bool {
		s.Damage = cmp.Or(s.Damage, error(d))
		return true
	})
	return inodes, err
}

// get appends those of files that still exist to inodes.
func (s *InodeScan) get(inodes []record.Inode, files []fid.FID) ([]record.Inode, error) {
	for _, f := range files {
		var n record.Inode
		value, err := s.kv.Get(s.e, s.table, f.AppendKey(s.e.Alloc(fid.KeySize)[:0]))
		if err == nil {
			err = n.Decode(f, value)
		}
		switch {
		case err == nil:
			inodes = append(inodes, n)
		case IsDamaged(err):
			s.Damage = cmp.Or(s.Damage, err)
		case !errors.Is(err, store.ErrNotFound):
			return inodes, err
		}
	}
	return inodes, nil
}

// Each calls fn, which may wait, for the remaining inodes until it returns false.
func (s *InodeScan) Each(ctx context.Context, fn func(*record.Inode) bool) (err error) {
	var inodes []record.Inode
	for s.From != nil && ctx.Err() == nil {
		if inodes, err = s.Next(inodes); err != nil {
			return err
		}
		for i := range inodes {
			if !fn(&inodes[i]) {
				return nil
			}
		}
	}
	return ctx.Err()
}
