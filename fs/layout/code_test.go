package layout

import (
	"bytes"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
)

// codedFile has five stripes in sets of two, so its last set is short.
func codedFile() Layout {
	l := Plain(5, MinStripeSize)
	c := &l.Components[0]
	c.SetCode(Code{Data: 2, Parity: 1})
	c.Seal = &Seal{Gen: 7, Coded: true, MtimeNs: 1e18}
	for i := range 8 {
		o := Copy{Stripe: Stripe{OST: OSTIndex(i), Object: fid.ObjectID{ID: uint64(100 + i)}}, Index: StripeIndex(i)}
		if i >= 5 {
			c.Seal.Objects = append(c.Seal.Objects, o)
			continue
		}
		o.Mirror = uint16(1 + i%2)
		c.Stripes, c.Copies = append(c.Stripes, o.Stripe), append(c.Copies, o)
		c.Seal.Shards = append(c.Seal.Shards, Shard{Length: uint64(1000 * i), Blocks: uint64(8 * i)})
	}
	l.Gen, l.ColdSince = 8, 1_800_000_000
	return l
}

func TestCodedLayoutsAreEncoded(t *testing.T) {
	for _, l := range []Layout{codedFile(), DefaultCoded(Code{Data: 16, Parity: 2})} {
		b := l.Append(nil)
		var got, old Layout
		if err := got.Decode(b); err != nil || !bytes.Equal(got.Append(nil), b) || got.Code() != l.Code() || got.SavedBlocks() != l.SavedBlocks() {
			t.Fatalf("%+v is decoded as %+v: %v", l, got, err)
		}
		if !IsCoded(b) || !IsMirrored(b) || IsUnsettled(b) || OnMDTOf(b) != l.OnMDT() {
			t.Errorf("the header of %+v is misread", l)
		}
		if err := old.Decode(MirrorsOf(b)); err != nil || old.HasCode() || !slices.Equal(old.Components[0].Copies, l.Components[0].Copies) {
			t.Errorf("an old client gets %+v: %v", old, err)
		}
		for n := 1; n < len(b); n++ {
			if got.Decode(b[:n]) == nil {
				t.Errorf("%d of %d bytes are accepted", n, len(b))
			}
		}
	}
}

func TestSets(t *testing.T) {
	l := codedFile()
	c := &l.Components[0]
	var indices [][]StripeIndex
	for set := range c.Sets {
		var ofSet []StripeIndex
		for shard := range set.Domains() {
			index := set.Index(shard)
			ofSet = append(ofSet, index)
			if c.SetOf(index) != set || set.Shard(index) != shard {
				t.Errorf("index %d is not found as shard %d of %+v", index, shard, set)
			}
		}
		indices = append(indices, ofSet)
	}
	if want := [][]StripeIndex{{0, 1, 5}, {2, 3, 6}, {4, 7}}; !slices.EqualFunc(indices, want, slices.Equal) {
		t.Errorf("the sets are %v, want %v", indices, want)
	}
	if c.LengthAt(6) != 3000 || l.SavedBlocks() != 16 || l.Degraded() {
		t.Errorf("parity of %d bytes, %d blocks saved, degraded: %v", c.LengthAt(6), l.SavedBlocks(), l.Degraded())
	}
	c.Seal.Shards[2].Lost = true
	if !l.Degraded() || !c.Spares(c.Copies[2]) || c.Spares(c.Copies[3]) || !c.Spares(c.Copies[0]) {
		t.Error("a lost stripe is not counted in its own set alone")
	}
}

func TestCodedComponentsFollowEachOther(t *testing.T) {
	l := DefaultCoded(Code{Data: 4, Parity: 2})
	l.Number()
	first := l.Components[2].Extent
	for _, offset := range []uint64{first.End, 100 << 30, 100 << 40} {
		write := extent.Extent{Start: offset, End: offset + 1}
		l.Stretch(write, func(*Component, uint64) bool { return true })
		c := l.At(offset)
		if err := l.Check(); err != nil || c.Flags&FlagExtension != 0 || c.Code != l.Code() || l.Components[2].Extent != first {
			t.Fatalf("after a write at %d: %+v: %v", offset, l, err)
		}
		if c.Extent.End != extent.EOF && c.Extent.Len() > max(codedStep, offset/3) {
			t.Errorf("a write at %d would thaw %v", offset, c.Extent)
		}
	}
	ids := map[uint32]bool{}
	for _, c := range l.Components {
		ids[c.ID] = true
	}
	if len(ids) != MaxComponents {
		t.Errorf("%d components have %d IDs", len(l.Components), len(ids))
	}
}

func TestParseCode(t *testing.T) {
	if c, err := ParseCode("16+2"); err != nil || c.String() != "16+2" {
		t.Errorf("16+2 is %v: %v", c, err)
	}
	for _, text := range []string{"", "4", "4+", "1+1", "17+1", "4+0", "4+3", "4+2+1", "-4+2", "260+2"} {
		if c, err := ParseCode(text); err == nil {
			t.Errorf("%q is accepted as %v", text, c)
		}
	}
}
