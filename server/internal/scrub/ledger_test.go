package scrub

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/fid"
)

func TestFullLedgerIsIncompleteUntilTheNextPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		_, stop := d.start(t)
		time.Sleep(time.Minute)
		stop()
		key := func(i uint32) Key { return Key{Kind: KindRecord, File: fid.FID{Seq: 1 << 33, OID: 1 + i}} }
		d.ledger.entries = make(map[Key]Entry, MaxEntries) // In memory only, which is faster.
		for i := range uint32(MaxEntries) {
			d.ledger.entries[key(i)] = Entry{}
		}
		d.ledger.Report(Entry{Key: key(MaxEntries)})
		d.ledger.Forget(key(0))
		s, _ := d.start(t)
		if !s.page(nil).Unlisted {
			t.Error("the list counts as complete without the file that found no room")
		}
		time.Sleep(time.Second)
		s.Start(true)
		time.Sleep(time.Minute)
		if s.page(nil).Unlisted {
			t.Error("the list is incomplete after a pass")
		}
	})
}
