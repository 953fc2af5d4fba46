package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
)

func TestSplicedFileIsListedUntilTheSpliceIsGone(t *testing.T) {
	type extents = []*wirepb.DataExtent
	for name, c := range map[string]struct {
		change extents
		listed bool
	}{
		"a header is updated":     {extents{bytesAt(0, 4096, 2)}, true},
		"a gap is left":           {extents{bytesAt(0, 4096, 2), bytesAt(8192, smallEnd-8192, 2)}, true},
		"truncated in an object":  {extents{{Offset: smallEnd, Cut: true}}, true},
		"truncated on the MDT":    {extents{{Offset: 100, Cut: true}}, false},
		"all first bytes are new": {extents{bytesAt(0, 4096, 2), bytesAt(4096, smallEnd-4096, 2)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDecayed(t)
			small := d.fids["small"]
			d.publish(func(tx *store.Tx, _ *mdd.Txn) {
				tx.Put(d.tb.Suspects, d.key("small"), (&record.Suspect{Spliced: true}).Encode())
			})
			d.restart()
			got(d.cl.open(root, small, posix.ORdwr))(t)
			got(d.cl.bring(dataOf(small, c.change...)))(t)
			d.c.h.suspects.done.Wait()
			listed := false
			got(d.c.h.Spliced(t.Context(), func(fid.FID) { listed = true }))(t)
			if entries := d.c.h.ledger.Entries(); listed != c.listed || (len(entries) == 1) != c.listed {
				t.Errorf("listed: %v; the ledger has %+v", listed, entries)
			}
			d.c.h.ledger.Forget(scrub.Key{Kind: scrub.KindSpliced, File: small}) // As if the ledger had been full.
			_, _, err := d.c.h.Scrub().Verify(t.Context(), []byte{phaseInodes})
			if entries := d.c.h.ledger.Entries(); err != nil || (len(entries) == 1) != c.listed {
				t.Errorf("after a scrub the ledger has %+v, %v", entries, err)
			}
		})
	}
}
