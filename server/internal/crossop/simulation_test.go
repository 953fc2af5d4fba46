package crossop

import (
	"bytes"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

var seeds = flag.Uint64("seeds", 3, "how many seeds each simulation runs")

// userCount includes root.
const userCount = 3

func eachSeed(t *testing.T, simulate func(t *testing.T, c *cluster)) {
	crossed := 0
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCluster(t, seed, func(t *testing.T, c *cluster) {
				simulate(t, c)
				c.compare()
				crossed += int(c.crossed.Load())
			})
		})
	}
	if crossed == 0 {
		t.Error("no operation has crossed MDTs")
	}
	t.Logf("%d operations have crossed MDTs", crossed)
}

func pick[T any](c *cluster, list ...T) T { return list[c.draw(len(list))] }

// choices is what random requests are about.
type choices struct {
	dirs, inodes []uint64
	names        []record.Link
	trash        [][2][]byte
}

func (c *cluster) choices() (all choices) {
	c.scan(c.single, tableInode, func(key, value []byte) {
		var n record.Inode
		c.must(n.DecodeRecord(key, value))
		if n.Nlink == 0 && c.draw(8) > 0 {
			return
		}
		all.inodes = append(all.inodes, n.FID.Ino())
		for link := range n.Links.All {
			all.names = append(all.names, record.Link{Dir: link.Dir, Name: bytes.Clone(link.Name)})
		}
		if n.IsDir() {
			all.dirs = append(all.dirs, n.FID.Ino())
		}
	})
	c.scan(c.single, tableTrash, func(key, value []byte) {
		all.trash = append(all.trash, [2][]byte{bytes.Clone(key), bytes.Clone(value)})
	})
	return all
}

func inoOn(mdt, number uint32) uint64 { return fid.FID{Seq: fid.FirstSeqOf(mdt), OID: number}.Ino() }

// randomRequest keeps the tree small, so that requests meet.
func (c *cluster) randomRequest(from choices) request {
	name := func() []byte { return []byte(pick(c, "a", "b", "\xff")) }
	uid := pick[uint32](c, 0, 0, 1, 2)
	r := request{CrossOp: &wirepb.CrossOp{Dir: pick(c, from.dirs...), Name: name()}, cred: attr.Cred{UID: uid, GID: uid}, number: c.numbers.Add(1)}
	r.Trash = pick(c, nil, &wirepb.Remover{Removal: 7, Program: []byte("rm")})
	kind := c.draw(12)
	if kind > 5 && len(from.names) > 0 {
		existing := pick(c, from.names...)
		r.Dir = existing.Dir.Ino()
		r.Name = existing.Name
	}
	besideDir := inoOn(fid.FromIno(r.Dir).MDT(), r.number)
	switch {
	case kind < 3 && len(from.dirs) < 7:
		r.Kind = wirepb.CrossOp_MKDIR
		r.Ino = inoOn(uint32(c.draw(mdtCount)), r.number)
		r.Mode = pick[uint32](c, 0o777, 0o777, 0o1777, 0o700)
		r.cred.Umask = pick[uint32](c, 0, 0o22)
	case kind == 3:
		r.Ino = besideDir
	case kind == 4:
		r.Kind = wirepb.CrossOp_LINK
		r.Ino = pick(c, from.inodes...)
	case kind == 5 && len(from.trash) > 0:
		c.restore(r.CrossOp, pick(c, from.trash...))
	case kind > 9:
		r.Kind = pick(c, wirepb.CrossOp_UNLINK, wirepb.CrossOp_UNLINK, wirepb.CrossOp_RMDIR)
	default:
		r.Kind = wirepb.CrossOp_RENAME
		r.ToDir = pick(c, from.dirs...)
		r.ToName = name()
		r.Flags = pick[uint32](c, 0, 0, 0, mdd.RenameNoReplace, mdd.RenameExchange, mdd.RenameWhiteout)
		r.Ino = besideDir
	}
	return r
}

func (c *cluster) restore(op *wirepb.CrossOp, entry [2][]byte) {
	trashed, err := record.DecodeTrashed(entry[0], entry[1])
	c.must(err)
	op.Kind = wirepb.CrossOp_LINK
	op.Ino = trashed.FID.Ino()
	op.RestoredKey = entry[0]
	op.RestoredValue = entry[1]
}

// Each request follows the last one's reply at once, and so meets decisions that are not applied yet.
func TestSeveralMDTsBehaveAsOne(t *testing.T) {
	eachSeed(t, func(t *testing.T, c *cluster) {
		for step := range 400 {
			r := c.randomRequest(c.choices())
			do := pick(c, c.do, c.do, c.do, c.doAcross)
			if r.Kind == wirepb.CrossOp_NONE {
				do = c.do
			}
			if got, want := do(r), c.doOnSingle(r); fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("%v by user %d: %v, but on one MDT %v", r, r.cred.UID, got, want)
			}
			if step%100 == 99 {
				c.compare()
			}
		}
	})
}

func TestConcurrentChangesHaveASerialOrder(t *testing.T) {
	eachSeed(t, func(_ *testing.T, c *cluster) {
		for range 40 {
			from := c.choices()
			var requests []request
			for range 12 {
				requests = append(requests, c.randomRequest(from))
			}
			c.doTogether(requests...)
		}
	})
}

// doTogether runs requests at about the same time, and repeats those that have succeeded on the single MDT.
func (c *cluster) doTogether(requests ...request) (succeeded int) {
	c.published = nil
	var clients sync.WaitGroup
	for _, r := range requests {
		clients.Go(func() {
			c.pause(15 * time.Millisecond)
			err := c.do(r)
			if kind := status.Of(err); kind == status.TimedOut || kind == status.Again || kind == status.Remote || mdd.IsDamaged(err) {
				c.t.Errorf("%v: %v", r, err)
			}
		})
	}
	clients.Wait()
	for _, r := range c.published {
		if err := c.doOnSingle(r); err != nil {
			c.t.Fatalf("%v has succeeded, but on one MDT: %v", r, err)
		}
	}
	c.settle()
	return len(c.published)
}

func TestCrashLeavesAllOrNothing(t *testing.T) {
	eachSeed(t, func(t *testing.T, c *cluster) {
		for range 80 {
			r := c.randomRequest(c.choices())
			if r.Kind == wirepb.CrossOp_NONE {
				c.doTogether(r)
				c.must(c.mdts[fid.FromIno(r.Dir).MDT()].Load().device.Commit())
				continue
			}
			reply := make(chan error, 1)
			go func() { reply <- c.doAcross(r) }()
			for range 1 + c.draw(2) {
				c.pause(25 * time.Millisecond)
				c.restart(uint32(c.draw(mdtCount)))
			}
			failure := <-reply
			if _, err := c.mdts[0].Load().device.Get(env.New(), tableReplies, r.replyKey()); err == nil {
				c.must(c.doOnSingle(r))
			} else if failure == nil {
				t.Fatalf("%v was acknowledged, and its reply is lost: %v", r, err)
			}
			c.settle()
		}
	})
}

func (c *cluster) restart(index uint32) {
	m := c.mdts[index].Load()
	m.crash()
	c.start(index, m.disk)
}
