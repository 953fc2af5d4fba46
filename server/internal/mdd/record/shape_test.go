package record

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
)

// mirroredOn returns a layout with a stripe for each pair of OSTs.
func mirroredOn(firstID uint64, pairs ...[2]layout.OSTIndex) *layout.Layout {
	c := layout.Component{Pool: "p", Mirrors: layout.NewMirrors(2)}
	for i, pair := range pairs {
		for k, ost := range pair {
			object := layout.Stripe{OST: ost, Object: fid.ObjectID{ID: firstID + uint64(i)}}
			c.Copies = append(c.Copies, layout.Copy{Stripe: object, Index: layout.StripeIndex(i), Mirror: uint16(k + 1)})
		}
		c.Stripes = append(c.Stripes, c.Copies[2*i].Stripe)
	}
	return &layout.Layout{Components: []layout.Component{c}}
}

func TestShapeLeavesOutObjectsAndOrder(t *testing.T) {
	const golden = "00" + "02" + "0170" + "0100" + "0200" + "02" + "02" + "02" + "848008" + "02" + "828010" + "848018"
	for _, l := range []*layout.Layout{
		mirroredOn(1, [2]layout.OSTIndex{0, 1}, [2]layout.OSTIndex{2, 3}),
		mirroredOn(9, [2]layout.OSTIndex{2, 3}, [2]layout.OSTIndex{0, 1}),
	} {
		if got := hex.EncodeToString(new(Shaper).Of(l)); got != golden {
			t.Errorf("%s, want %s", got, golden)
		}
	}
}

func TestShapeGoesWithItsLastFile(t *testing.T) {
	shape := new(Shaper).Of(mirroredOn(1, [2]layout.OSTIndex{0, 1}))
	value := func(files int64) []byte { return AppendShapeValue(nil, files, shape) }
	var m ShapeMerger
	two := m.Apply(nil, nil, m.Combine(nil, value(3), value(-1)))
	if none := m.Apply(nil, two, value(-2)); !bytes.Equal(two, value(2)) || len(none) != 0 {
		t.Errorf("two files: %x; none: %x", two, none)
	}
}

// FuzzShape: what decodes has a shape that decodes to itself.
func FuzzShape(f *testing.F) {
	f.Add(new(Shaper).Of(mirroredOn(1, [2]layout.OSTIndex{0, 1}, [2]layout.OSTIndex{2, 3})))
	f.Add([]byte{0, 0, 1, 1, 2})
	decode := func(shape []byte) ([]byte, error) {
		var l layout.Layout
		key := KeyOfShape(shape)
		if _, err := DecodeShape(key[:], AppendShapeValue(nil, 1, shape), &l); err != nil {
			return nil, err
		}
		return new(Shaper).Of(&l), nil
	}
	f.Fuzz(func(t *testing.T, shape []byte) {
		first, err := decode(shape)
		if err != nil {
			return
		}
		if second, err := decode(first); err != nil || !bytes.Equal(first, second) {
			t.Errorf("%x becomes %x: %v", first, second, err)
		}
	})
}

// FuzzIndexRecords: what decodes is encoded as it was.
func FuzzIndexRecords(f *testing.F) {
	f.Add(AppendUserKey(nil, 7, fid.Root), []byte{UserVersion})
	f.Add([]byte(IndexStateKey), EncodeIndexState(fid.Root.AppendKey(nil)))
	f.Fuzz(func(t *testing.T, k, v []byte) {
		if ost, file, err := DecodeUser(k, v); err == nil && !bytes.Equal(k, AppendUserKey(nil, ost, file)) {
			t.Errorf("key %x is read as OST %d, %v", k, ost, file)
		}
		if next, err := DecodeIndexState(v); err == nil && !bytes.Equal(v, EncodeIndexState(next)) {
			t.Errorf("state %x is read as %x", v, next)
		}
	})
}
