package osp

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/incarnation"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// The table of incarnations has the MDT's own incarnation.History, and these records, with big-endian numbers:
//
//	OST index (4)   the OST's incarnation (8) and transno (8), and the MDT's restore when it stored them (8)
//	"restore"       the time of the MDT's last restore or force, in Unix nanoseconds (8)
//	"outdated"      the name of an OST that has seen a later MDT
const (
	restoreKey      = "restore"
	outdatedKey     = "outdated"
	ostPositionSize = 24
)

// ostPosition is the record of one OST.
type ostPosition struct {
	incarnation.Position
	restore uint64
}

func (p ostPosition) encode() []byte {
	v := binary.BigEndian.AppendUint64(nil, p.Incarnation)
	v = binary.BigEndian.AppendUint64(v, p.Committed)
	return binary.BigEndian.AppendUint64(v, p.restore)
}

func decodeOSTPosition(k, v []byte) (ost layout.OSTIndex, p ostPosition, ok bool) {
	if len(k) != 4 || len(v) != ostPositionSize {
		return 0, p, false
	}
	p.Position = incarnation.Position{Incarnation: number(v), Committed: number(v[8:])}
	p.restore = number(v[16:])
	return layout.OSTIndex(binary.BigEndian.Uint32(k)), p, true
}

// DescribeIncarnation returns the name and the contents of a record of the table of incarnations, for people.
func DescribeIncarnation(k, v []byte) (name, text string, err error) {
	if ost, p, ok := decodeOSTPosition(k, v); ok {
		return "ost", fmt.Sprintf("%d: incarnation %#x up to %#x", ost, p.Incarnation, p.Committed), nil
	}
	p, inHistory := incarnation.Decode(k, v)
	switch {
	case inHistory:
		return "mdt", fmt.Sprintf("incarnation %#x up to %#x", p.Incarnation, p.Committed), nil
	case string(k) == restoreKey && len(v) == 8:
		return restoreKey, fmt.Sprintf("%#x", number(v)), nil
	case string(k) == outdatedKey:
		return outdatedKey, string(v), nil
	}
	return "", "", fmt.Errorf("osp: a record of incarnations of %d and %d bytes", len(k), len(v))
}

// AllowTakeover publishes that the MDT may take over its OSTs, whatever later MDT they have seen. Only a restore or a force may call it.
func AllowTakeover(dev store.Device, t Tables) error {
	tx := dev.Begin(env.New())
	// The time names it, so that an OST which the backup does not know can tell the later of two restores.
	tx.Put(t.Incarnations, []byte(restoreKey), binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())))
	tx.Delete(t.Incarnations, []byte(outdatedKey))
	_, err := target.Publish(dev, tx)
	return err
}

// LastRestore names the last call of AllowTakeover. It is 0 if there was none, or if its record cannot be read.
func LastRestore(dev store.Device, t Tables) uint64 {
	v, _ := dev.Get(env.New(), t.Incarnations, []byte(restoreKey))
	return number(v)
}

// AllowLostCommits publishes that damage has cost the MDT its commits after last. OSTs may have seen those, which are of that start or the next.
func AllowLostCommits(dev store.Device, t Tables, last store.Transno) error {
	tx := dev.Begin(env.New())
	incarnation.PutFloor(tx, t.Incarnations, (uint64(last)>>store.CountBits+2)<<store.CountBits)
	_, err := target.Publish(dev, tx)
	return err
}

// Misses reports whether a stopped MDT is surely older than what an OST has seen of it, and was not restored since.
func Misses(dev store.Device, t Tables, seen incarnation.MDT) bool {
	p, err := loadPositions(dev, t.Incarnations)
	return err == nil && !p.history.Damaged && p.restore <= seen.Restore && !p.history.Contains(seen.Position)
}

// positions keeps the MDT's history and the OSTs' positions on the MDT's device: see package incarnation.
type positions struct {
	dev   store.Device
	table store.Table
	// These do not change after loadPositions. history lacks this incarnation, whose number is self.
	history       incarnation.History
	self, restore uint64
	outdatedBy    string

	turn      *semaphore.Weighted // held over a save
	published store.Transno       // of the last save; guarded by turn

	mu     sync.Mutex
	own    incarnation.Position            // as committed; guarded by mu
	stored map[layout.OSTIndex]ostPosition // as committed; guarded by mu
	seen   map[layout.OSTIndex]ostPosition // the newest; guarded by mu
}

func loadPositions(dev store.Device, table store.Table) (p *positions, err error) {
	p = &positions{
		dev: dev, table: table, self: rand.Uint64() | 1,
		turn: semaphore.NewWeighted(1), stored: map[layout.OSTIndex]ostPosition{},
	}
	p.history, err = incarnation.Load(dev, table, func(k, v []byte) {
		ost, at, isOST := decodeOSTPosition(k, v)
		switch {
		case isOST:
			p.stored[ost] = at
		case string(k) == restoreKey:
			p.restore = number(v)
		case string(k) == outdatedKey:
			p.outdatedBy = string(v)
		}
	})
	if p.history.Damaged { // The transno alone has to tell then.
		p.history.Floor = uint64(dev.Last()) + 1
	}
	p.seen = maps.Clone(p.stored)
	return p, err
}

// proof returns what CONNECT tells an OST. challenge is the OST's last one. restoring says that a restore is not settled yet.
func (p *positions) proof(ost layout.OSTIndex, challenge incarnation.Position, restoring bool) *wirepb.Proof {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, known := p.seen[ost]
	proof := &wirepb.Proof{Mdt: p.own.Wire(), Ost: at.Wire(), Restore: p.restore, TakesOver: restoring && p.restore != 0}
	if known {
		proof.TakesOver = p.restore != 0 && at.restore != p.restore
	}
	if last := p.history.Last(); !last.IsZero() { // Most OSTs have seen this one last, and then need no challenge.
		proof.Reached = append(proof.Reached, last.Wire())
	}
	if !p.history.Contains(challenge) {
		proof.Missed = challenge.Wire()
	} else if !challenge.IsZero() {
		proof.Reached = append(proof.Reached, challenge.Wire())
	}
	return proof
}

// committed returns the positions of the MDT and of an OST that are on disk.
func (p *positions) committed(ost layout.OSTIndex) (mdt, at incarnation.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.own, p.stored[ost].Position
}

// see notes the position of an OST that is current, for the next save.
func (p *positions) see(ost layout.OSTIndex, at incarnation.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if was := p.seen[ost]; was.Incarnation == at.Incarnation && was.restore == p.restore { // The reply to a poll may come after an OST's last report.
		at.Committed = max(at.Committed, was.Committed)
	}
	p.seen[ost] = ostPosition{Position: at, restore: p.restore}
}

// advance is see within the incarnation that was seen last. For another one it notes nothing, and returns false.
func (p *positions) advance(ost layout.OSTIndex, at incarnation.Position) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	was, known := p.seen[ost]
	if !known || was.Incarnation != at.Incarnation || was.restore != p.restore {
		return false
	}
	was.Committed = max(was.Committed, at.Committed)
	p.seen[ost] = was
	return true
}

// save commits the positions that have changed. An idle file system writes nothing.
func (p *positions) save(ctx context.Context) error {
	if err := p.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer p.turn.Release(1)
	return p.saveInTurn(ctx)
}

// saveOf is save, unless an OST's position as it is now is stored by the time that the call has its turn. Concurrent calls so share a commit.
func (p *positions) saveOf(ctx context.Context, ost layout.OSTIndex) error {
	p.mu.Lock()
	want := p.seen[ost]
	p.mu.Unlock()
	if err := p.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer p.turn.Release(1)
	if _, stored := p.committed(ost); stored.Incarnation == want.Incarnation && stored.Committed >= want.Committed {
		return nil
	}
	return p.saveInTurn(ctx)
}

func (p *positions) saveInTurn(ctx context.Context) error {
	p.mu.Lock()
	changed := maps.Clone(p.seen)
	maps.DeleteFunc(changed, func(ost layout.OSTIndex, at ostPosition) bool { return p.stored[ost] == at })
	p.mu.Unlock()
	last := p.dev.Last()
	if len(changed) == 0 && p.published != 0 && p.published == last {
		return nil
	}
	own := incarnation.Position{Incarnation: p.self, Committed: uint64(last)}
	tx := p.dev.Begin(env.New())
	incarnation.PutPosition(tx, p.table, own)
	for ost, at := range changed {
		tx.Put(p.table, binary.BigEndian.AppendUint32(nil, uint32(ost)), at.encode())
	}
	n, err := p.commit(ctx, tx)
	if err != nil {
		return err
	}
	p.published = min(n, last+1) // A transaction that has slipped in between needs another save.
	p.mu.Lock()
	defer p.mu.Unlock()
	p.own = own
	maps.Copy(p.stored, changed)
	return nil
}

// saveOutdated commits that an OST has seen a later MDT, so that this directory is refused also while no OST is up.
func (p *positions) saveOutdated(ctx context.Context, ost string) error {
	tx := p.dev.Begin(env.New())
	tx.Put(p.table, []byte(outdatedKey), []byte(ost))
	_, err := p.commit(ctx, tx)
	return err
}

func (p *positions) commit(ctx context.Context, tx *store.Tx) (store.Transno, error) {
	n, err := target.Publish(p.dev, tx)
	if err != nil {
		return 0, err
	}
	return n, p.dev.WaitCommitted(ctx, n)
}
