package permit

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

func sample() (*Key, *Holder, *Capability) {
	h := HolderOf([16]byte{7}, 9)
	return &Key{1, 2, 3}, &h, &Capability{Mode: Read | Write, Object: Object{2, fid.ObjectID{Group: 3, ID: 4}}, File: fid.FID{Seq: 5, OID: 6},
		UID: 7, GID: 8, Project: 9, MadeNsec: 10, Lifetime: time.Minute, Serial: 11}
}

func TestGoldenBytesAreSignedByHMAC(t *testing.T) {
	k, h, c := sample()
	b := k.Append(nil, h, c)
	mac := hmac.New(sha256.New, k[:])
	mac.Write(slices.Concat([]byte{forCapability}, h[:], b[:signedSize]))
	want := "0103" + "00000002000000030000000000000004" + "000000000000000500000006" + "000000070000000800000009" + "000000000000000a0000ea600000000b"
	if want += fmt.Sprintf("%x", mac.Sum(nil)[:SealSize]); fmt.Sprintf("%x", b) != want {
		t.Errorf("got %x, want %s", b, want)
	}
	if got, ok := k.Open(b, h); !ok || got != *c {
		t.Errorf("opened as %+v, %v", got, ok)
	}
	for bit := range 8 * Size {
		forged := bytes.Clone(b)
		forged[bit/8] ^= 1 << (bit % 8)
		if _, ok := k.Open(forged, h); ok {
			t.Errorf("bit %d is not signed", bit)
		}
	}
}

func TestSteadyPathDoesNotAllocate(t *testing.T) {
	k, h, c := sample()
	b := k.Append(nil, h, c)
	r, s := &Ring{Issuer: &issuer{}}, &Slot{}
	r.Take(b)
	if n := testing.AllocsPerRun(100, func() {
		k.Append(b[:0], h, c)
		k.Ticket(h, 1, c.File, Read)
		_ = r.Use(t.Context(), s, c.Object, Write, func(b []byte) error { k.Open(b, h); return nil })
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// issuer gives its capability, each time with the next serial.
type issuer struct{ Capability }

func (i *issuer) Permit(context.Context, fid.FID, Object) ([]byte, error) {
	k, h, _ := sample()
	i.Serial++
	return k.Append(nil, h, &i.Capability), nil
}

func TestRing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, h, c := sample()
		mdt := &issuer{*c}
		r, s := &Ring{Issuer: mdt}, &Slot{}
		send := func(b []byte) error {
			if got, ok := k.Open(b, h); !ok || got.Serial < 14 {
				return status.KeyExpired
			}
			return nil
		}
		if err := r.Use(t.Context(), s, c.Object, Write, send); err != nil || mdt.Serial != 14 {
			t.Fatalf("%v, at serial %d", err, mdt.Serial)
		}
		mdt.Object.ID.ID++ // The file is migrated.
		for _, want := range []uint32{14, 15} {
			time.Sleep(c.Lifetime / 5)
			if err := r.Refresh(t.Context()); err != nil || mdt.Serial != want {
				t.Fatalf("refresh: %v, at serial %d, want %d", err, mdt.Serial, want)
			}
		}
		if err := send(r.Show(s, c.Object, Write)); err != nil {
			t.Errorf("nothing is left for a replay to the object of before: %v", err)
		}
		if err := r.Use(t.Context(), s, c.Object, Read, send); err != ErrNone {
			t.Errorf("an object that the file does not have: %v", err)
		}
	})
}

func TestALaterKeyWins(t *testing.T) {
	k, h, c := sample()
	for _, generation := range []uint8{0, 254, 255} {
		c.Generation = generation
		earlier := k.Append(nil, h, c)
		c.Generation++
		later := k.Append(nil, h, c)
		var r Ring
		r.Take(earlier)
		r.Take(later)
		r.Take(earlier)
		for name, got := range map[string][]byte{
			"ring": r.Show(&Slot{}, c.Object, Write), "first": OfLaterKey(later, earlier), "second": OfLaterKey(earlier, later),
			"no first": OfLaterKey(nil, later), "no second": OfLaterKey(later, nil),
		} {
			if !bytes.Equal(got, later) {
				t.Errorf("after generation %d, %s: %x", generation, name, got)
			}
		}
	}
}

func FuzzCapability(f *testing.F) {
	k, h, c := sample()
	genuine := k.Append(nil, h, c)
	f.Add(genuine)
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, ok := k.Open(b, h); ok != bytes.Equal(b, genuine) {
			t.Fatalf("%x: %v", b, ok)
		}
		var r Ring
		r.Take(b)
		if got := r.Show(&Slot{}, c.Object, Write); got != nil && len(got) != Size {
			t.Fatalf("shown: %x", got)
		}
	})
}

func BenchmarkOpen(b *testing.B) {
	k, h, c := sample()
	signed := k.Append(nil, h, c)
	b.ReportAllocs()
	for b.Loop() {
		k.Open(signed, h)
	}
}
