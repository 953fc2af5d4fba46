package osc

import (
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
)

// TestNobodySeesAWriteThatMayBeRefused: another client would report the size that it has seen to the MDT, and the kernel would cache the bytes.
func TestNobodySeesAWriteThatMayBeRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ost := &fakeImport{hold: make(chan struct{}), err: status.Quota}
		_, o, _ := newObject(t, Options{Import: ost})
		result := make(chan error)
		go func() {
			_, err := o.WriteThrough(bg, []byte("refused"), 10, Source{})
			result <- err
		}()
		synctest.Wait()

		var told ldlm.LVB
		owner{o.osc}.Glimpse(ldlm.ObjectRes(o.id), nil, &told)
		if told.Size != 0 {
			t.Errorf("other clients are told the size %d", told.Size)
		}
		if size := o.osc.dirtyEnd(o); size != 0 {
			t.Errorf("this client counts on the size %d", size)
		}
		read := make([]byte, len("refused"))
		if _, gaps := o.overlay(read, 10, make([]extent.Extent, 0, 1)); len(gaps) == 0 {
			t.Errorf("a read gets %q", read)
		}

		close(ost.hold)
		if err := <-result; status.Of(err) != status.Quota {
			t.Errorf("the write returns %v", err)
		}
	})
}
