package mdd

import (
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// This file reads what the index knows about erasure coding. Its errors may be ErrNoIndex.

// ColdFile is an entry of the cold queue. Since is in seconds since 1970.
type ColdFile struct {
	Since int64
	FID   fid.FID
}

// ColdFiles returns up to most entries of the cold queue that follow after. The zero ColdFile precedes all.
func (x *Index) ColdFiles(after ColdFile, most int) (files []ColdFile, err error) {
	from := append(record.AppendUserKey(nil, record.ColdIndex(after.Since), after.FID), 0)
	err = x.read(func() (bad error) {
		err := x.kv.Scan(env.New(), x.tables.OSTIndex, from, nil, func(k, v []byte) bool {
			index, f, err := record.DecodeUser(k, v)
			if bad = err; bad == nil {
				since, _ := record.ColdSince(index)
				files = append(files, ColdFile{Since: since, FID: f})
			}
			return bad == nil && len(files) < most
		})
		return errors.Join(err, bad)
	})
	return files, err
}

// SavedBlocks returns the sum of layout.Layout.SavedBlocks over all files.
func (x *Index) SavedBlocks() (blocks int64, err error) {
	err = x.read(func() error {
		v, err := x.kv.Get(env.New(), x.tables.Shapes, []byte(record.SavedKey))
		if errors.Is(err, store.ErrNotFound) {
			return nil
		}
		if err == nil {
			blocks, err = record.DecodeSaved(v)
		}
		return err
	})
	return blocks, err
}
