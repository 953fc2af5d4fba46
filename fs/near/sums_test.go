package near

import (
	"bytes"
	"errors"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
)

func TestVerify(t *testing.T) {
	const page = BlockBytes
	if page != wire.SumPage || zerosSum != wire.ZeroPageSum {
		t.Fatal("blocks are not those of package wire")
	}
	data, zeros := bytes.Repeat([]byte{7}, page), make([]byte, page)
	sums := Sums{}.Append(CheckSum, wire.Sum(data)).Append(CheckNone, 0).Append(CheckAsk, wire.Sum(data))
	for name, c := range map[string]struct {
		b        []byte
		block, n int
		ok       bool
	}{
		"a match": {data, 0, page, true}, "a zeroed page": {zeros, 0, page, false}, "a short file": {zeros, 0, 0, false},
		"no sum": {data, 1, page, true}, "no sum and a short file": {zeros, 1, 5, false}, "one to ask for": {data, 2, page, false},
		"behind the end": {zeros, 3, 0, true}, "bytes behind the end": {data, 3, page, false},
	} {
		if got := sums.Verify(c.b, c.block*page, c.n); got != c.ok {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestSumsAreFetched(t *testing.T) {
	s, err := Listen(Options{Sums: func(list Sums, id fid.ObjectID, piece uint64) (Sums, error) {
		if id.ID != 7 {
			return nil, errors.New("none")
		}
		for range piece {
			list = list.Append(CheckSum, 9)
		}
		return list, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c := dial(t, s.Admit().Pass())
	if _, err := c.Sums(fid.ObjectID{ID: 8}, 0); !errors.Is(err, ErrRefused) {
		t.Error(err)
	}
	for _, n := range []int{0, 1, PieceBytes / wire.SumPage} {
		if got, err := c.Sums(fid.ObjectID{ID: 7}, uint64(n)); err != nil || !bytes.Equal(got, bytes.Repeat([]byte{0, 9, 0, 0, 0}, n)) {
			t.Errorf("%d entries: %d bytes, %v", n, len(got), err)
		}
	}
}

// FuzzSums: whatever an OST sends, no two blocks that differ in a bit pass a check of their sum.
func FuzzSums(f *testing.F) {
	f.Add([]byte(Sums{}.Append(CheckSum, wire.ZeroPageSum)), byte(0))
	f.Fuzz(func(t *testing.T, sums []byte, block byte) {
		b, off := make([]byte, wire.SumPage), int(block)*wire.SumPage
		first := Sums(sums).Verify(b, off, len(b))
		b[9]++
		if first && Sums(sums).Verify(b, off, len(b)) && Check(sums[int(block)*entryBytes]) != CheckNone {
			t.Fatal("both pass")
		}
	})
}
