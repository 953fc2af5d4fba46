package record

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"reflect"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/rules/placement"
	"github.com/strakefs/strake/store"
	"pgregory.net/rapid"
)

// TestSipHash checks the vectors of the reference implementation (key 00…0f, input 00, 00 01, …).
func TestSipHash(t *testing.T) {
	key := make([]byte, 16)
	for i := range key {
		key[i] = byte(i)
	}
	in := make([]byte, 64)
	for i := range in {
		in[i] = byte(i)
	}
	for n, want := range map[int]string{
		0: "310e0edd47db6f72", 1: "fd67dc93c539f874", 7: "37d1018bf50002ab", 8: "6224939a79f5f593", 15: "e545be4961ca29a1", 63: "724506eb4c328a95",
	} {
		var b [8]byte
		binary.LittleEndian.PutUint64(b[:], HashKeyOf(key).sum(in[:n]))
		if got := hex.EncodeToString(b[:]); got != want {
			t.Errorf("%d bytes: %s, want %s", n, got, want)
		}
	}
}

func genInode(t *rapid.T) Inode {
	tm := func(s string) attr.Time {
		return attr.Time{Sec: rapid.Int64().Draw(t, s), Nsec: rapid.Uint32Range(0, 999999999).Draw(t, s+"n")}
	}
	u := func(s string) uint32 { return rapid.Uint32().Draw(t, s) }
	n := Inode{State: uint8(rapid.IntRange(0, 15).Draw(t, "flags") << 1)}
	n.FID = fid.FID{Seq: fid.SeqFirst, OID: 7}
	n.Mode = attr.TypeFile | u("mode")&0o7777
	n.UID, n.GID, n.ProjID, n.Nlink, n.Rdev = u("uid"), u("gid"), u("proj"), u("nlink"), u("rdev")
	n.Flags, n.SetattrGen = attr.Flags(u("fl")), u("gen")
	n.Size, n.Blocks = rapid.Uint64().Draw(t, "size"), rapid.Uint64().Draw(t, "blocks")
	n.Atime, n.Mtime, n.Ctime, n.Btime = tm("a"), tm("m"), tm("c"), tm("b")
	n.SizeValid = rapid.Bool().Draw(t, "valid")
	n.Own = Stamp{Transno: store.Transno(rapid.Uint64().Draw(t, "own")), Client: rapid.Uint64().Draw(t, "client")}
	n.Content = Stamp{Transno: store.Transno(rapid.Uint64().Draw(t, "cont")), Client: rapid.Uint64().Draw(t, "cclient")}
	for _, section := range n.sections() {
		if b := rapid.SliceOfN(rapid.Byte(), 0, 300).Draw(t, "sec"); len(b) > 0 {
			if section == &n.data {
				b = append(make([]byte, dataFixed), b[:min(len(b), inlineBytes)]...)
			}
			if size, fixed := map[*[]byte]int{&n.dataID: fid.KeySize, &n.kept: keptSize, &n.mtimeMark: mtimeMarkSize}[section]; fixed {
				b = append(b, make([]byte, size)...)[:size]
			}
			if section == &n.placement {
				b = placement.Dir{Shards: placement.MDTs(b[0]) | 1}.Append(nil)
			}
			*section = b
		}
	}
	if n.SizeValid {
		n.DropMtimeMark()
	}
	if n.InTrash() {
		_, n.Trash = (&Trashed{FID: n.FID, At: Link{Dir: fid.Root, Name: n.Trash}}).Encode(env.New())
	}
	n.HasACL = len(n.ACL) > 0
	return n
}

func TestInodeRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := genInode(t)
		b := n.AppendTo(nil)
		if len(b) > n.EncodedSize() {
			t.Fatalf("%d bytes, at most %d expected", len(b), n.EncodedSize())
		}
		var m Inode
		if err := m.Decode(n.FID, b); err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(n, m) {
			t.Fatalf("\n%+v\n%+v", n, m)
		}
	})
}

// TestInodeGolden holds the format: it changes with InodeVersion only.
func TestInodeGolden(t *testing.T) {
	n := Inode{State: StateWritten, Own: Stamp{Transno: 1, Client: 2}, Content: Stamp{Transno: 3, Client: 4}}
	n.Mode, n.UID, n.GID, n.ProjID, n.Nlink, n.Rdev = attr.TypeFile|0o644, 5, 6, 7, 8, 9
	n.Flags, n.SetattrGen, n.Size, n.Blocks, n.SizeValid = attr.FlagAppend, 10, 11, 12, true
	n.Atime, n.Mtime, n.Ctime, n.Btime = attr.Time{Sec: 13, Nsec: 14}, attr.Time{Sec: 15, Nsec: 16}, attr.Time{Sec: 17, Nsec: 18}, attr.Time{Sec: -1, Nsec: 20}
	n.Layout, n.Xattrs = []byte("ab"), []byte("c")
	got := hex.EncodeToString(n.AppendTo(nil))
	full := "011181a4" + "00000005" + "00000006" + "00000007" + "00000008" + "00000009" + "00000020" + "0000000a" +
		"000000000000000b" + "000000000000000c" + "000000000000000d0000000e" + "000000000000000f00000010" +
		"000000000000001100000012" + "ffffffffffffffff00000014" +
		"0000000000000001" + "0000000000000002" + "0000000000000003" + "0000000000000004" + "00026162" + "060163"
	if got != full {
		t.Errorf("got  %s\nwant %s", got, full)
	}
	d := Dirent{Kind: 8, Child: fid.FID{Seq: 1, OID: 2}, Stamp: Stamp{Transno: 3, Client: 4}, Name: []byte("n")}
	if got := hex.EncodeToString(d.AppendTo(nil)); got != "0108"+"00000000000000010000000200000000"+"0000000000000003"+"0000000000000004"+"6e" {
		t.Errorf("dirent %s", got)
	}
}

// TestMergersAreAssociative: Apply(Apply(v, a), b) is Apply(v, Combine(a, b)), and Combine is associative.
func TestMergersAreAssociative(t *testing.T) {
	delta := func(t *rapid.T) []byte {
		b := make([]byte, DeltaSize)
		PutDelta(b, rapid.Int32Range(-2, 2).Draw(t, "nlink"), rapid.Int64Range(-2, 2).Draw(t, "entries"),
			attr.Time{Sec: rapid.Int64Range(0, 9).Draw(t, "t")}, Stamp{Client: rapid.Uint64Range(0, 3).Draw(t, "client")})
		return b
	}
	useOf := func(t *rapid.T) []byte {
		var u Use
		for range rapid.IntRange(1, 3).Draw(t, "ids") {
			u.Add(rapid.Uint32Range(1, 3*UseWindow).Draw(t, "id"))
		}
		return u.AppendTo(nil)
	}
	base := Inode{}
	base.Mode = attr.TypeDir
	base.Content = Stamp{Transno: 8, Client: 2}
	folder := base.AppendTo(nil)
	seq := append(make([]byte, seqAtUse), make([]byte, useMin)...)
	check := func(t *rapid.T, m store.Merger, v, a, b, c []byte) {
		if l, r := m.Combine(nil, m.Combine(nil, a, b), c), m.Combine(nil, a, m.Combine(nil, b, c)); !bytes.Equal(l, r) {
			t.Fatalf("%T: (ab)c %x, a(bc) %x", m, l, r)
		}
		if l, r := m.Apply(nil, m.Apply(nil, v, a), b), m.Apply(nil, v, m.Combine(nil, a, b)); !bytes.Equal(l, r) {
			t.Fatalf("%T: one by one %x, at once %x", m, l, r)
		}
		if got := m.Apply(nil, nil, a); len(got) != 0 {
			t.Fatalf("%T: a delta of an absent key gives %x", m, got)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		// Content stamps are given in the order of publishing, so equal ones do not meet.
		a, b, c := delta(t), delta(t), delta(t)
		for i, d := range [][]byte{a, b, c} {
			binary.BigEndian.PutUint64(d[DeltaAtContent:], uint64(10+i))
			binary.BigEndian.PutUint64(d[deltaAtHorizon:], rapid.Uint64Range(7, uint64(9+i)).Draw(t, "on disk"))
		}
		check(t, InodeMerger{}, folder, a, b, c)
		check(t, UseMerger{}, seq, useOf(t), useOf(t), useOf(t))
	})
}

// TestUseRefusesUsedIDs: an id can be used once, out of order within the window.
func TestUseRefusesUsedIDs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var u Use
		used := map[uint32]bool{}
		for range 200 {
			id := rapid.Uint32Range(1, 3*UseWindow).Draw(t, "id")
			want := used[id] || u.High >= UseWindow && id <= u.High-UseWindow
			if u.Has(id) != want {
				t.Fatalf("id %d with high %d: has %v, want %v", id, u.High, u.Has(id), want)
			}
			if !want {
				u.Add(id)
				used[id] = true
			}
			var v Use
			if b := u.AppendTo(nil); len(b) > useMax {
				t.Fatalf("%d bytes", len(b))
			} else if v.decode(b); v != u {
				t.Fatalf("%v became %v", u, v)
			}
		}
	})
}

func FuzzInode(f *testing.F) {
	n := Inode{}
	n.Links = AppendLink(nil, Link{Dir: fid.Root, Name: []byte("name")})
	n.Xattrs = appendXattr(nil, &Xattr{Name: []byte("user.x"), Size: 1, Value: []byte("v")})
	f.Add(n.AppendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var n Inode
		if n.Decode(fid.Root, b) != nil {
			return
		}
		if b2 := n.AppendTo(nil); !bytes.Equal(b2, b) && n.IsFile() {
			// Lengths may be encoded longer than they need; what was read is the same.
			var m Inode
			if err := m.Decode(fid.Root, b2); err != nil || !reflect.DeepEqual(n, m) {
				t.Fatalf("%v\n%+v\n%+v", err, n, m)
			}
		}
		for range n.Links.All {
		}
		if _, err := n.Xattrs.tally(); err == nil {
			_, _ = n.Xattrs.Find([]byte("user.x"))
		}
	})
}

func FuzzDirent(f *testing.F) {
	d := Dirent{Kind: 8, Child: fid.Root, Name: []byte("name")}
	f.Add(d.AppendTo(nil))
	key := AppendDirentKey(nil, fid.Root, 128)
	f.Fuzz(func(t *testing.T, b []byte) {
		var d Dirent
		if d.Decode(key, b) == nil && !bytes.Equal(d.AppendTo(nil), b) {
			t.Fatalf("%x is %+v", b, d)
		}
	})
}

func TestLinks(t *testing.T) {
	e := env.New()
	n := &Inode{}
	for i := range 100 {
		n.AddParent(e, Link{Dir: fid.FID{Seq: fid.SeqFirst, OID: uint32(i + 1)}, Name: bytes.Repeat([]byte{byte('a' + i%26)}, 100)})
	}
	if len(n.Links) > LinksMax {
		t.Fatalf("%d bytes of links", len(n.Links))
	}
	for i := range 100 {
		if err := n.DropParent(e, Link{Dir: fid.FID{Seq: fid.SeqFirst, OID: uint32(i + 1)}, Name: bytes.Repeat([]byte{byte('a' + i%26)}, 100)}); err != nil {
			t.Fatal(err)
		}
	}
	if len(n.Links) != 0 {
		t.Fatalf("%d bytes left", len(n.Links))
	}
}

// FuzzDataSection: a section that is taken for valid can be read, and is written back with the same meaning.
func FuzzDataSection(f *testing.F) {
	f.Add(append(make([]byte, dataAtBlocks), 1, 1, 3, 2, 'x'))
	f.Fuzz(func(t *testing.T, b []byte) {
		var n, back Inode
		if n.data = b; !validData(b) {
			return
		}
		d := n.Data()
		back.SetData(env.New(), &d)
		if !validData(back.data) || back.Space() != n.Space() || fmt.Sprint(back.Data()) != fmt.Sprint(d) {
			t.Errorf("%x is written as %x", b, back.data)
		}
	})
}
