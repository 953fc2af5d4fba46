package ost_test

import (
	"context"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// tables is a host that gives a file 4 KiB for its own tables when it writes it back, as ext4 does to files of many extents.
type tables struct {
	mu   sync.Mutex
	with map[fid.ObjectID]bool // guarded by mu
}

func (h *tables) wrap(d store.Device) store.Device { return &tabledDevice{d, h} }

// wrote notes that a file was written back; f is the file itself.
func (h *tables) wrote(id fid.ObjectID, f store.Object) {
	if _, blocks, err := f.Stat(); err == nil && blocks > 0 {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.with[id] = true
	}
}

type tabledDevice struct {
	store.Device
	h *tables
}

func (d *tabledDevice) Objects() store.Objects { return &tabledObjects{d.Device.Objects(), d.h} }

type tabledObjects struct {
	store.Objects
	h *tables
}

func (o *tabledObjects) Open(id fid.ObjectID) (store.Object, error) {
	f, err := o.Objects.Open(id)
	if err != nil {
		return nil, err
	}
	return &tabledObject{f, o.h, id}, nil
}

func (o *tabledObjects) Flush(ctx context.Context) error {
	err := o.Objects.Flush(ctx)
	if err == nil {
		var ids []fid.ObjectID
		_ = o.Objects.Walk(0, func(id fid.ObjectID) bool { ids = append(ids, id); return true })
		for _, id := range ids {
			if f, err := o.Objects.Open(id); err == nil {
				o.h.wrote(id, f)
				f.Close()
			}
		}
	}
	return err
}

type tabledObject struct {
	store.Object
	h  *tables
	id fid.ObjectID
}

func (f *tabledObject) Sync() error {
	err := f.Object.Sync()
	f.h.wrote(f.id, f.Object)
	return err
}

func (f *tabledObject) Stat() (size, blocks int64, err error) {
	size, blocks, err = f.Object.Stat()
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if blocks == 0 {
		delete(f.h.with, f.id)
	} else if f.h.with[f.id] {
		blocks += 8
	}
	return size, blocks, err
}

// used is what an id uses.
type used struct{ bytes, objects int64 }

// book follows usage by id.
type book struct {
	mu sync.Mutex
	of map[quota.ID]used // guarded by mu; nothing that is zero
}

func (b *book) add(a quota.ID, bytes, objects int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	u := b.of[a]
	u = used{u.bytes + bytes, u.objects + objects}
	if b.of[a] = u; u == (used{}) {
		delete(b.of, a)
	}
}

func (b *book) Load(id quota.ID, bytes, objects int64) { b.add(id, bytes, objects) }

func (b *book) Charge(w quota.Owner, bytes, objects int64) {
	for _, id := range w.IDs() {
		b.add(id, bytes, objects)
	}
}

func (b *book) Move(from, to quota.Owner, bytes int64) {
	b.Charge(from, -bytes, -1)
	b.Charge(to, bytes, 1)
}

// shown is an object as its client knows it.
type shown struct {
	blocks uint64
	at     uint64
	number wire.Transno // of its newest change
	owner  quota.Owner
	owned  bool
	ahead  bool
	gone   bool
}

// blocksTest holds an OST's blocks, records and usage against what it has told.
type blocksTest struct {
	*node
	t       *testing.T
	rnd     *rand.Rand
	host    *tables
	book    *book
	mdt, c  *peer
	objects [1 + 12]shown
	version uint64
}

func (b *blocksTest) connect() {
	b.mdt, b.c = b.node.connect(rpc.KindMDT, 1), b.node.connect(rpc.KindClient, 2)
}

// sum is what the objects that were told use.
func (b *blocksTest) sum() map[quota.ID]used {
	s := book{of: map[quota.ID]used{}}
	for _, o := range b.objects {
		if o.owned && !o.gone {
			s.Charge(o.owner, int64(o.blocks)*512, 1)
		}
	}
	return s.of
}

func (b *blocksTest) live(when string) {
	b.t.Helper()
	b.book.mu.Lock()
	defer b.book.mu.Unlock()
	if want := b.sum(); !maps.Equal(b.book.of, want) {
		b.t.Fatalf("%s: ids use %v, the objects say %v", when, b.book.of, want)
	}
}

// stored holds records and the table of usage against what was told.
func (b *blocksTest) stored(when string) {
	b.t.Helper()
	e := env.New()
	usage := map[quota.ID]used{}
	_ = b.device.Scan(e, tableUsage, nil, nil, func(k, v []byte) bool {
		kind, id, blocks, objects, err := ost.DecodeUsage(k, v)
		if err != nil {
			b.t.Fatal(err)
		}
		usage[quota.ID{Kind: map[string]quota.Kind{"uid": quota.User, "gid": quota.Group, "project": quota.Project}[kind], Num: id}] = used{blocks * 512, objects}
		return true
	})
	if want := b.sum(); !maps.Equal(usage, want) {
		b.t.Fatalf("%s: the tables charge %v, the objects say %v", when, usage, want)
	}
	_ = b.device.Scan(e, tableObjects, nil, nil, func(k, v []byte) bool {
		r, err := ost.DecodeObject(k, v)
		if err != nil {
			b.t.Fatal(err)
		}
		if o := &b.objects[r.ID.ID]; r.Blocks != o.blocks || o.gone {
			b.t.Fatalf("%s: the record of %v says %d blocks, %d were told; destroyed: %v", when, r.ID, r.Blocks, o.blocks, o.gone)
		}
		return true
	})
}

// told takes in the answer to a change of object id.
func (b *blocksTest) told(id uint64, n wire.Transno, r *wirepb.ObjectReply) {
	b.t.Helper()
	o := &b.objects[id]
	if o.gone {
		return
	}
	f, err := (&tabledObjects{b.device.Objects(), b.host}).Open(fid.ObjectID{ID: id})
	if err != nil {
		b.t.Fatal(err)
	}
	defer f.Close()
	size, want, err := f.Stat()
	if err != nil {
		b.t.Fatal(err)
	}
	if !o.ahead {
		want = min(want, (size+4095)/4096*8)
	}
	if r.Blocks != uint64(want) || r.BlocksAt <= o.at {
		b.t.Fatalf("object %d: %d blocks as of %d were told, want %d, after %d", id, r.Blocks, r.BlocksAt, want, o.at)
	}
	o.blocks, o.at, o.number = r.Blocks, r.BlocksAt, n
}

// own notes the owner that a change of object id brings, and returns it.
func (b *blocksTest) own(id uint64) quota.Owner {
	w := quota.Owner{UID: 1 + uint32(id%3), GID: 10 + uint32(id%2), Project: uint32(id % 4)}
	if o := &b.objects[id]; !o.owned {
		o.owner, o.owned = w, true
	}
	return w
}

// step makes one change.
func (b *blocksTest) step() {
	b.t.Helper()
	id := 1 + b.rnd.Uint64N(uint64(len(b.objects)-1))
	o := &b.objects[id]
	off, n := b.rnd.Uint64N(200<<10), 1+b.rnd.Uint64N(40<<10)
	if b.rnd.IntN(2) == 0 {
		off, n = off&^4095, (n+4095)&^4095
	}
	r := &wirepb.ObjectReply{}
	var number wire.Transno
	switch k := b.rnd.IntN(20); {
	case k < 9:
		w := b.own(id)
		number = must(b.c.do(wire.OpWrite, &wirepb.WriteRequest{Object: object(id), Offset: off, Uid: w.UID, Gid: w.GID, Project: w.Project}, r,
			make([]byte, n)))
	case k < 11:
		size := must(b.c.glimpse(id)).Size
		o.ahead = o.ahead && off > size
		number = must(b.c.do(wire.OpPunch, &wirepb.PunchRequest{Object: object(id), Start: off, End: extent.EOF}, r, nil))
	case k < 13:
		number = must(b.c.do(wire.OpPunch, &wirepb.PunchRequest{Object: object(id), Start: off, End: off + n}, r, nil))
	case k < 16:
		modes := []uint32{0, store.FallocKeepSize, store.FallocZeroRange, store.FallocZeroRange | store.FallocKeepSize}
		mode, w := modes[b.rnd.IntN(len(modes))], b.own(id)
		if mode&store.FallocKeepSize != 0 && off+n > must(b.c.glimpse(id)).Size {
			o.ahead = true
		}
		number = must(b.c.do(wire.OpFallocate, &wirepb.FallocateRequest{Object: object(id), Mode: mode, Offset: off, Length: n,
			Uid: w.UID, Gid: w.GID, Project: w.Project}, r, nil))
	case k < 17:
		b.version++
		o.owner, o.owned = quota.Owner{UID: b.rnd.Uint32N(4), GID: b.rnd.Uint32N(4), Project: b.rnd.Uint32N(4)}, true
		must(b.mdt.do(wire.OpObjectSetattr, &wirepb.ObjectSetattrRequest{Object: object(id), Version: b.version,
			Valid: uint32(attr.ValidUID | attr.ValidGID | attr.ValidProjID), Uid: o.owner.UID, Gid: o.owner.GID, Project: o.owner.Project}, nil, nil))
		return
	case k < 18 && b.rnd.IntN(8) == 0:
		o.number, o.gone = must(b.mdt.destroy(id)), true // One that a crash undoes may have lost its record.
		return
	case k < 19:
		if err := b.c.sync(id); err != nil {
			b.t.Fatal(err)
		}
		return
	default:
		if err := b.c.sync(0); err != nil {
			b.t.Fatal(err)
		}
		b.stored("after a commit")
		return
	}
	b.told(id, number, r)
}

// restart loses what is not on disk. Of an object whose changes all were, the blocks must be as told; of others they are what the OST
// says now.
func (b *blocksTest) restart() {
	b.t.Helper()
	committed := b.ost.Committed()
	b.crash()
	b.book.of = map[quota.ID]used{}
	b.start()
	b.connect()
	for id := uint64(1); id < uint64(len(b.objects)); id++ {
		o := &b.objects[id]
		g := must(b.c.glimpse(id))
		if o.gone = !g.Exists; o.gone {
			continue
		}
		if o.number <= committed && g.Blocks != o.blocks {
			b.t.Fatalf("object %d had %d blocks, after a crash it has %d", id, o.blocks, g.Blocks)
		}
		if g.BlocksAt <= o.at {
			b.t.Fatalf("object %d: an answer as of %d after the crash, as of %d before", id, g.BlocksAt, o.at)
		}
		o.blocks, o.at, o.owned = g.Blocks, g.BlocksAt, false
	}
	_ = b.device.Scan(env.New(), tableObjects, nil, nil, func(k, v []byte) bool {
		r, err := ost.DecodeObject(k, v)
		if err != nil {
			b.t.Fatal(err)
		}
		o := &b.objects[r.ID.ID]
		o.owned, o.owner = r.Owned, quota.Owner{UID: r.UID, GID: r.GID, Project: r.Project}
		return true
	})
	b.stored("after a crash")
	b.live("after a crash")
	for id := uint64(1); id < uint64(len(b.objects)); id++ {
		if o := &b.objects[id]; !o.gone && o.number > committed {
			// Whether space behind its end was asked for may be lost.
			r := &wirepb.ObjectReply{}
			n := must(b.c.do(wire.OpPunch, &wirepb.PunchRequest{Object: object(id), End: extent.EOF}, r, nil))
			o.ahead = false
			b.told(id, n, r)
		}
	}
}

// TestUsageIsWhatWasTold: the blocks that a client was told last of each object are what its record says and what its owner is charged,
// at once in memory and with the commit on disk, through crashes, on a host that adds blocks of its own to files.
func TestUsageIsWhatWasTold(t *testing.T) {
	rounds := uint64(12)
	if testing.Short() {
		rounds = 4
	}
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	for round := range rounds {
		b := &blocksTest{t: t, rnd: rand.New(rand.NewPCG(seed, round)), host: &tables{with: map[fid.ObjectID]bool{}}, book: &book{of: map[quota.ID]used{}}}
		b.node = newNode(t, ost.Options{Accounts: b.book})
		b.node.stop()
		b.wrap = b.host.wrap
		b.node.start()
		b.connect()
		must(b.mdt.precreate(uint64(len(b.objects) - 1)))
		for range 6 {
			for range 40 {
				b.step()
				b.live("after a change")
			}
			b.restart()
		}
		b.node.stop()
	}
}

// TestBlocksOfParallelWrites: of the answers to writes that run at the same time, the newest has the object's blocks.
func TestBlocksOfParallelWrites(t *testing.T) {
	b := &book{of: map[quota.ID]used{}}
	n, _, _ := pair(t, ost.Options{Accounts: b})
	const writers, pages = 4, 64
	var newest [writers]*wirepb.ObjectReply
	var g sync.WaitGroup
	for i := range writers {
		c := n.connect(rpc.KindClient, byte(10+i))
		g.Go(func() {
			for p := range uint64(pages) {
				r := &wirepb.ObjectReply{}
				must(c.do(wire.OpWrite, &wirepb.WriteRequest{Object: object(1), Offset: (p*writers + uint64(i)) * 8192, Uid: 7}, r, make([]byte, 4096)))
				newest[i] = r
			}
			if err := c.sync(1); err != nil {
				t.Error(err)
			}
		})
	}
	g.Wait()
	last := newest[0]
	for _, r := range newest[1:] {
		if r.BlocksAt > last.BlocksAt {
			last = r
		}
	}
	if last.Blocks != writers*pages*8 {
		t.Errorf("the newest answer says %d blocks, want %d", last.Blocks, writers*pages*8)
	}
	if u := b.of[quota.ID{Kind: quota.User, Num: 7}]; u != (used{writers * pages * 4096, 1}) {
		t.Errorf("the owner is charged %+v", u)
	}
}

// TestBlocksAtIgnoresOtherObjects: the MDT compares sums over a file's objects. If an object's number grew without a change of it, a late look
// at that object would outweigh a missed change of another.
func TestBlocksAtIgnoresOtherObjects(t *testing.T) {
	n, _, _ := pair(t, ost.Options{})
	c := n.connect(rpc.KindClient, 10)
	var replies [2]wirepb.ObjectReply
	for i := range replies {
		must(c.do(wire.OpWrite, &wirepb.WriteRequest{Object: object(uint64(1 + i))}, &replies[i], make([]byte, 4096)))
	}
	if got, want := must(c.glimpse(1)).BlocksAt, replies[0].BlocksAt; got != want {
		t.Errorf("blocks as of %d, the last change was %d", got, want)
	}
}
