package lov_test

import (
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
)

// TestWriteThatWaitsForItsLockDoesNotCountInTheSize: the OST takes the lock for a lockless write. Until then a reader that holds a lock gets the old
// bytes, and with the new size it would get zeros behind them.
func TestWriteThatWaitsForItsLockDoesNotCountInTheSize(t *testing.T) {
	s := newSite(t, siteOptions{osts: 1})
	writer := s.join(osc.Options{MaxAge: time.Hour})
	mustWrite(t, writer.open(7, 1), []byte("old"), 0, true)
	other := s.join(osc.Options{}).open(7, 1)

	var object osc.Object
	object.Init(writer.oscs[0], osc.ObjectConfig{ID: fid.ObjectID{ID: 7}})
	var pin osc.Pin // It makes the OST ask the writer for the size.
	if err := object.Lock(bg, osc.Ask{Mode: ldlm.PW, Extent: extent.Extent{End: extent.EOF}}, &pin); err != nil {
		t.Fatal(err)
	}
	defer pin.Unlock()
	proceed := make(chan struct{})
	s.osts[0].mu.Lock()
	s.osts[0].hold = proceed
	s.osts[0].mu.Unlock()
	var write sync.WaitGroup
	write.Go(func() {
		if _, err := object.WriteThrough(bg, make([]byte, 100), 5000, osc.Source{Mtime: now()}); err != nil {
			t.Error(err)
		}
	})
	for object.DirtyEnd() != 5100 {
		time.Sleep(time.Millisecond)
	}
	if g, err := other.Glimpse(bg); err != nil || g.Size != 3 {
		t.Errorf("while the write waits the size is %d (%v), want 3", g.Size, err)
	}
	close(proceed)
	write.Wait()
	if g, err := other.Glimpse(bg); err != nil || g.Size != 5100 {
		t.Errorf("after the write the size is %d (%v), want 5100", g.Size, err)
	}
}
