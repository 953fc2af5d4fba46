package lov_test

import (
	"testing"
	"time"

	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/osc"
)

// TestReadWithoutALockSeesAHoleInFrontOfDirtyBytes: the OST locks just the bytes of such a read, so its reply ends where its own copy ends.
func TestReadWithoutALockSeesAHoleInFrontOfDirtyBytes(t *testing.T) {
	const page, far = 4096, 512 << 10
	s := newSite(t, siteOptions{osts: 1})
	reader, writer := s.join(osc.Options{}).open(7, 1), s.join(osc.Options{MaxAge: time.Hour}).open(7, 1)
	lockForWriting := func(off uint64) {
		if _, err := writer.ReadPages(bg, make([]byte, page), off, lov.How{Sole: true}); err != nil {
			t.Fatal(err)
		}
	}
	lockForWriting(0)
	mustWrite(t, reader, []byte("x"), 0, false)
	lockForWriting(far) // After a conflict the lock has just this page.
	mustWrite(t, writer, []byte("y"), far, false)
	if n, err := reader.Read(bg, make([]byte, page), page, &lov.How{Direct: true}); n != page || err != nil {
		t.Errorf("%d bytes of a hole: %v", n, err)
	}
}
