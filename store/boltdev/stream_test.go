package boltdev_test

import (
	"bytes"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/huge"
	"github.com/strakefs/strake/store"
)

// TestStreamsAgreeWithThePageCache: neighbours write their parts of an object in every way, and read them in every way.
func TestStreamsAgreeWithThePageCache(t *testing.T) {
	d, id := mustOpen(t, options(t.TempDir())), fid.ObjectID{ID: 1}
	defer mustClose(t, d)
	if err := d.Objects().Create([]fid.ObjectID{id}); err != nil {
		t.Fatal(err)
	}
	o, err := d.Objects().Open(id)
	if err != nil {
		t.Fatal(err)
	}
	defer o.Close()
	const part = 256 << 10
	var pages huge.Source
	var g sync.WaitGroup
	for i := range int64(4) {
		g.Go(func() {
			want, got := pages.Make(part), pages.Make(part)
			for round := range 50 {
				skip, write := []int{0, 4096, 100}[rand.N(3)], o.WriteAt
				if rand.N(3) > 0 {
					write = o.(store.Streamer).StreamAt
				}
				copy(want[skip:], bytes.Repeat([]byte{byte(1 + round)}, part))
				if err := write(want[skip:], i*part+int64(skip)); err != nil {
					t.Error(err)
				}
				read := []func([]byte, int64) (int, error){o.ReadAt, o.(store.Streamer).ReadStreamAt}[rand.N(2)]
				if _, err := read(got, i*part); err != nil || !bytes.Equal(got, want) {
					t.Errorf("part %d differs in round %d (%v)", i, round, err)
				}
			}
		})
	}
	g.Wait()
}
