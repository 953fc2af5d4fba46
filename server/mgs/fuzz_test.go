package mgs_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/mgs"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

// FuzzRegistry: a registry with any record is refused, or gives a configuration.
func FuzzRegistry(f *testing.F) {
	for _, key := range []string{"fs", "m", "opool", "pname", "t1", "x1"} {
		f.Add([]byte(key), []byte{8, 2})
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if len(key) == 0 || len(key) > 255 {
			return
		}
		dev, err := memdev.Open(memdev.NewDisk(), memdev.Options{Specs: []store.Spec{mgs.Spec()}, CommitInterval: time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		defer dev.Close()
		tx := dev.Begin(env.New())
		tx.Put(0, []byte("fs"), make([]byte, 32))
		tx.Put(0, key, value)
		if _, err := dev.Publish(tx); err != nil {
			return
		}
		m, err := mgs.Open(t.Context(), mgs.Options{FSName: "strake", KV: dev, Log: slog.New(slog.DiscardHandler)})
		if err == nil && string(m.Config().Fsname) != "strake" {
			t.Error(m.Config())
		}
	})
}
