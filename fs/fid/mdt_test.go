package fid_test

import (
	"testing"

	"github.com/strakefs/strake/fs/fid"
)

func TestSequenceNamesTheMDTInEverySlot(t *testing.T) {
	want := map[fid.Seq]uint32{fid.SeqRoot: 0, fid.FirstSeqOf(fid.MaxMDTs): 0}
	for mdt := range uint32(fid.MaxMDTs) {
		want[fid.FirstSeqOf(mdt)] = mdt
		want[fid.FirstSeqOf(mdt+1)-1] = mdt
	}
	for seq, mdt := range want {
		for _, slot := range []fid.Slot{fid.SlotLive, 1, fid.SlotList} {
			if f := (fid.FID{Seq: seq, OID: 1}).InSlot(slot); f.MDT() != mdt {
				t.Errorf("%v is on MDT %d, want %d", f, f.MDT(), mdt)
			}
		}
	}
	if last := (fid.FID{Seq: fid.FirstSeqOf(fid.MaxMDTs) - 1, OID: fid.Width - 1}); last.Ino() >= 1<<53 {
		t.Errorf("the last inode number, %d, does not fit a JSON number", last.Ino())
	}
}
