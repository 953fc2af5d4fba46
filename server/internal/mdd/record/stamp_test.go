package record

import (
	"encoding/binary"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/store"
)

// TestContentStampKeepsSharing: a directory's content stamp names a client only if no other one's change before it can be lost.
func TestContentStampKeepsSharing(t *testing.T) {
	type change struct{ transno, client, onDisk uint64 }
	for _, c := range []struct {
		name    string
		changes []change
		want    uint64
	}{
		{"one client", []change{{10, 1, 9}, {11, 1, 9}}, 1},
		{"another one's is on disk", []change{{10, 1, 9}, {11, 2, 10}}, 2},
		{"another one's is not", []change{{10, 1, 9}, {11, 2, 9}}, SeveralClients},
		{"several, then one", []change{{10, 1, 9}, {11, 2, 9}, {12, 2, 9}}, SeveralClients},
		{"several, all on disk, then one", []change{{10, 1, 9}, {11, 2, 9}, {12, 2, 11}}, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := Inode{}
			n.Mode, n.Content = attr.TypeDir, Stamp{Transno: 9, Client: 3}
			one := n.AppendTo(nil)
			var all []byte
			for _, ch := range c.changes {
				d := make([]byte, DeltaSize)
				PutDelta(d, 0, 1, attr.Time{}, Stamp{Transno: store.Transno(ch.onDisk), Client: ch.client})
				binary.BigEndian.PutUint64(d[DeltaAtContent:], ch.transno)
				one = InodeMerger{}.Apply(nil, one, d)
				if all == nil {
					all = d
				} else {
					all = InodeMerger{}.Combine(nil, all, d)
				}
			}
			want := Stamp{Transno: store.Transno(c.changes[len(c.changes)-1].transno), Client: c.want}
			if got := getStamp(one[AtContentStamp:]); got != want {
				t.Errorf("one by one %v, want %v", got, want)
			}
			if got := getStamp(InodeMerger{}.Apply(nil, n.AppendTo(nil), all)[AtContentStamp:]); got != want {
				t.Errorf("at once %v, want %v", got, want)
			}
		})
	}
}
