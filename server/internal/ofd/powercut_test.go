package ofd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

// The workload's objects. cold has left the fresh range, so each of its changes needs a mark.
var (
	cold   = fid.ObjectID{ID: 1}
	doomed = fid.ObjectID{ID: 2}
	fresh  = fid.ObjectID{ID: 16}
)

// action is one step of the workload. Exactly one of write, truncate, punch, sync, commit and destroy is set.
type action struct {
	object fid.ObjectID

	write    extent.Extent
	truncate uint64
	punch    extent.Extent
	sync     bool
	commit   bool
	destroy  bool

	// duringFlush runs between a commit's flush and its transaction.
	duringFlush *action
}

func span(start, length uint64) extent.Extent {
	return extent.Extent{Start: start, End: start + length}
}

// workload has each kind of change that the marks tell apart. Its objects cross a segment's end.
var workload = []action{
	{object: cold, write: span(segmentBytes-3*BlockBytes, 6*BlockBytes+100)},
	{object: fresh, write: span(0, 2*BlockBytes+7)},
	{object: doomed, write: span(0, BlockBytes)},
	{commit: true},
	{object: fresh, write: span(2*BlockBytes+7, BlockBytes)}, // appends to a partial block
	{object: fresh, sync: true},
	{object: fresh, write: span(100, BlockBytes)}, // overwrites while it is fresh
	{commit: true},
	{commit: true},
	{commit: true}, // No object has a mark now.
	{object: cold, write: span(segmentBytes+3*BlockBytes+100, 5000)},
	{object: cold, write: span(segmentBytes-10, 2*BlockBytes)},
	{object: doomed, destroy: true},
	{commit: true, duringFlush: &action{object: cold, write: span(segmentBytes+5*BlockBytes, 3*BlockBytes)}},
	{object: cold, punch: span(segmentBytes-2*BlockBytes-5, 2*BlockBytes)},
	{object: cold, sync: true},
	{commit: true},
	{commit: true},
	{commit: true},
	{object: cold, truncate: segmentBytes + 33},
	{object: cold, write: span(segmentBytes+BlockBytes, 10)},
	{commit: true},
}

// data is what the action writes. No two actions write the same bytes.
func (a *action) data() []byte {
	b := make([]byte, a.write.Len())
	_, _ = rand.NewChaCha8([32]byte{byte(a.object.ID), byte(a.write.Start), byte(a.write.Start >> 12)}).Read(b)
	return b
}

// apply returns an object's bytes after a change.
func (a *action) apply(before []byte) []byte {
	after := slices.Clone(before)
	switch {
	case a.truncate != 0:
		return after[:a.truncate]
	case !a.punch.Empty():
		clear(after[a.punch.Start:a.punch.End])
	default:
		after = append(after, make([]byte, max(int(a.write.End)-len(after), 0))...)
		copy(after[a.write.Start:], a.data())
	}
	return after
}

// send makes a change, or replays it.
func (a *action) send(ctx context.Context, d *OFD, replay uint64) (Result, error) {
	owner := Owner{IDs: quota.Owner{UID: 1, GID: 2, Project: 3}}
	switch {
	case a.truncate != 0:
		truncate := &Change{ID: a.object, Op: OpTruncate, Extent: span(a.truncate, 0), Replay: replay}
		return d.Writer.Change(ctx, env.New(), truncate)
	case !a.punch.Empty():
		return d.Writer.Change(ctx, env.New(), &Change{ID: a.object, Op: OpPunch, Extent: a.punch, Replay: replay})
	}
	req := &Write{ID: a.object, Runs: []extent.Extent{a.write}, Data: a.data(), Owner: owner, Replay: replay}
	return d.Writer.Write(ctx, env.New(), req)
}

// acknowledged is a change that has returned, as its client keeps it.
type acknowledged struct {
	*action
	transno uint64
	synced  bool
}

// powerCut is one run of the workload, which loses power before one of the device's syncs.
type powerCut struct {
	t    *testing.T
	disk *memdev.Disk
	dev  *memdev.Device
	ofd  *OFD

	afterFlush func()
	accounts   *userAccounts

	log        []acknowledged
	contents   map[fid.ObjectID][]byte // after all acknowledged changes
	committed  uint64                  // last_committed as clients have seen it
	destroying *action                 // the destroy, once it has been sent
}

// flushHook is a device that runs powerCut.afterFlush.
type flushHook struct {
	store.Device
	p *powerCut
}

type flushHookFiles struct {
	store.Objects
	p *powerCut
}

func (h flushHook) Objects() store.Objects { return flushHookFiles{h.Device.Objects(), h.p} }

func (h flushHookFiles) Flush(ctx context.Context) error {
	err := h.Objects.Flush(ctx)
	if err == nil && h.p.afterFlush != nil {
		h.p.afterFlush()
	}
	return err
}

func (p *powerCut) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *powerCut) openDevice(onSync func(memdev.Sync) error) {
	var err error
	p.dev, err = memdev.Open(p.disk, memdev.Options{Specs: testSpecs(), CommitInterval: -1, OnSync: onSync})
	p.must(err)
}

func (p *powerCut) start() (err error) {
	p.accounts = new(userAccounts)
	p.ofd, err = start(p.t, flushHook{p.dev, p}, Options{FreshMax: 8, Accounts: p.accounts})
	return err
}

// cutAfter returns a hook that cuts the power when the device has made as many further syncs as left says.
func (p *powerCut) cutAfter(left *atomic.Int64) func(memdev.Sync) error {
	return func(memdev.Sync) error {
		if left.Add(-1) == -1 {
			p.dev.Crash()
		}
		return nil
	}
}

func (p *powerCut) do(a *action) error {
	ctx := p.t.Context()
	switch {
	case a.commit:
		var changeErr error
		if a.duringFlush != nil {
			p.afterFlush = func() { changeErr = p.do(a.duringFlush) }
		}
		err := p.ofd.Committer.commit(ctx)
		p.afterFlush = nil
		p.committed = p.ofd.Transnos.Committed()
		return errors.Join(err, changeErr)
	case a.destroy:
		delete(p.contents, a.object)
		p.destroying = a
		return p.ofd.Destroyer.Destroy(env.New(), 0, []uint64{a.object.ID})
	case a.sync:
		ob, err := p.ofd.Objects.Acquire(env.New(), a.object)
		if err != nil {
			return err
		}
		defer p.ofd.Objects.Release(ob)
		if err := p.ofd.Committer.Sync(ctx, env.New(), ob); err != nil {
			return err
		}
		for i, change := range p.log {
			p.log[i].synced = change.synced || change.object == a.object
		}
		return nil
	}
	result, err := a.send(ctx, p.ofd, 0)
	if err == nil {
		p.log = append(p.log, acknowledged{action: a, transno: result.Transno})
		p.contents[a.object] = a.apply(p.contents[a.object])
	}
	return err
}

// run runs the workload until the power is cut, and reports whether it was.
func (p *powerCut) run(syncs int64) (cut bool) {
	var left atomic.Int64
	left.Store(math.MaxInt64)
	p.openDevice(p.cutAfter(&left))
	p.must(p.start())
	for _, upTo := range []uint64{8, 16} {
		_, err := p.ofd.Allocator.Precreate(p.t.Context(), 0, 0, upTo)
		p.must(err)
	}
	if p.ofd.Groups.isFresh(cold) || !p.ofd.Groups.isFresh(fresh) {
		p.t.Fatal("the fresh range is not where the workload needs it")
	}
	left.Store(syncs)
	for i := range workload {
		if err := p.do(&workload[i]); err != nil {
			if !errors.Is(err, store.ErrStopped) {
				p.t.Fatalf("action %d: %v", i, err)
			}
			cut = true
			break
		}
	}
	p.dev.Crash()
	_ = p.dev.Close() // It has crashed.
	return cut
}

// writeBack imitates a host that had written some of its dirty sectors, and the sizes, when the power went.
func (p *powerCut) writeBack(written func(sector int) bool) {
	p.openDevice(nil)
	for id, newest := range p.contents {
		file, err := p.dev.Objects().Open(id)
		p.must(err)
		onDisk := make([]byte, len(newest))
		_, err = file.ReadAt(onDisk, 0)
		p.must(err)
		for at := 0; at < len(newest); at += SectorBytes {
			sector := newest[at:min(at+SectorBytes, len(newest))]
			if written(at/SectorBytes) && !bytes.HasPrefix(onDisk[at:], sector) {
				p.must(file.WriteAt(sector, int64(at)))
			}
		}
		p.must(errors.Join(file.Truncate(int64(len(newest))), file.Sync(), file.Close()))
	}
	p.must(p.dev.Close())
}

// restart starts the OFD again. The power is first cut before each sync of the recovery in turn.
func (p *powerCut) restart() {
	for syncs := int64(0); ; syncs++ {
		var left atomic.Int64
		left.Store(syncs)
		p.openDevice(p.cutAfter(&left))
		err := p.start()
		if err == nil {
			left.Store(math.MaxInt64)
			return
		}
		if !errors.Is(err, store.ErrStopped) {
			p.t.Fatal(err)
		}
		_ = p.dev.Close() // It has crashed.
	}
}

// read reads a whole object through its checksums, and returns its attributes too.
func (p *powerCut) read(id fid.ObjectID) ([]byte, Attr) {
	p.t.Helper()
	e := env.New()
	ob, err := p.ofd.Objects.Acquire(e, id)
	p.must(err)
	if ob == nil {
		return nil, Attr{}
	}
	defer p.ofd.Objects.Release(ob)
	all := extent.Extent{End: ob.Size()}
	if all.Empty() {
		return nil, p.ofd.Objects.Attr(ob)
	}
	data, err := p.ofd.Reader.Read(e, ob, all, make([]byte, WholeBlocks(all).Len()), 0)
	p.must(err)
	return data.Bytes, p.ofd.Objects.Attr(ob)
}

// check reads all objects, replays what was not durable, and compares the result with what was acknowledged.
func (p *powerCut) check() {
	if got := p.ofd.Transnos.Committed(); got < p.committed {
		p.t.Fatalf("last_committed has gone back from %d to %d", p.committed, got)
	}
	if p.destroying != nil { // The MDT sends it again, until it is committed.
		// A record without its file would be reported here.
		if _, err := p.ofd.Objects.Stat(env.New(), p.destroying.object); err != status.NotExist {
			p.must(err)
		}
		p.must(p.do(p.destroying))
	}
	for _, id := range []fid.ObjectID{cold, doomed, fresh} {
		p.read(id)
	}
	// A client drops what the restarted OST says is committed, and what it has synced.
	committed := p.ofd.Transnos.Committed()
	for _, change := range p.log {
		if change.transno > committed && !change.synced {
			_, err := change.send(p.t.Context(), p.ofd, change.transno)
			p.must(err)
		}
	}
	var used, objects int64
	for _, id := range []fid.ObjectID{cold, doomed, fresh} {
		got, now := p.read(id)
		if want := p.contents[id]; !bytes.Equal(got, want) {
			p.t.Errorf("object %v has %d bytes that are not the %d acknowledged", id, len(got), len(want))
		}
		if now.Owned {
			used += int64(now.Blocks) * SectorBytes
			objects++
		}
	}
	if p.accounts.bytes.Load() != used || p.accounts.objects.Load() != objects {
		p.t.Errorf("%d bytes in %d objects are charged, and %d in %d exist",
			p.accounts.bytes.Load(), p.accounts.objects.Load(), used, objects)
	}
	if n := p.ofd.Reader.damage.metrics.unverified.Load(); n > 0 {
		p.t.Errorf("%d blocks have no checksum", n)
	}
}

// TestPowerCut cuts the power before each sync of a workload, and of the recovery that follows. Whichever unflushed bytes
// have reached the disk, every block is verified and readable, nothing is reported as damaged, and a replay of what was
// neither committed nor synced brings back every acknowledged change.
func TestPowerCut(t *testing.T) {
	hosts := []struct {
		name    string
		written func(sector int) bool // nil: neither sectors nor sizes
	}{
		{name: "nothing written back"},
		{name: "only sizes written back", written: func(int) bool { return false }},
		{name: "blocks torn", written: func(sector int) bool { return sector%3 == 0 }},
		{name: "all written back", written: func(int) bool { return true }},
	}
	for _, host := range hosts {
		t.Run(host.name, func(t *testing.T) {
			syncs := int64(0)
			for cut := true; cut; syncs++ {
				cut = false // A failure ends the search.
				t.Run(fmt.Sprintf("after %d syncs", syncs), func(t *testing.T) {
					p := &powerCut{t: t, disk: memdev.NewDisk(), contents: map[fid.ObjectID][]byte{}}
					wasCut := p.run(syncs)
					if host.written != nil {
						p.writeBack(host.written)
					}
					p.restart()
					p.check()
					p.must(errors.Join(p.ofd.Close(t.Context()), p.dev.Close()))
					cut = wasCut
				})
			}
			if !t.Failed() && syncs < 15 {
				t.Errorf("the workload has made only %d syncs", syncs)
			}
		})
	}
}
