package mgs

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
)

// DocumentPrefix begins the key of every document.
const DocumentPrefix = "d"

// ReadDocument returns a document from the MGS's table on any replica, or nil if there is none of that name. It may wait for the disk.
func ReadDocument(kv store.KV, table store.Table, name string) ([]byte, error) {
	text, err := kv.Get(env.New(), table, []byte(DocumentPrefix+name))
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("mgs: document %s: %w", name, err)
	}
	return bytes.Clone(text), nil
}

// WriteDocument replaces a document, or removes it if text is nil, and waits until that is on disk.
func (m *MGS) WriteDocument(ctx context.Context, name string, text []byte) error {
	return m.commit(ctx, env.New(), func(tx *store.Tx) (func(), error) {
		key := []byte(DocumentPrefix + name)
		if text == nil {
			tx.Delete(m.o.Table, key)
		} else {
			tx.Put(m.o.Table, key, text)
		}
		return nil, nil
	})
}
