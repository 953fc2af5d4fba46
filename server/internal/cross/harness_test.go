package cross_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/internal/cross"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

// The MDTs of these tests have a few records each. A record lists the names of the operations that have changed it.
const (
	mdtCount    = 3
	recordCount = 2
)

const (
	tableCross store.Table = iota
	tableRecords
)

// cluster is some MDTs in virtual time.
type cluster struct {
	t     *testing.T
	disks [mdtCount]*memdev.Disk
	mdts  [mdtCount]atomic.Pointer[mdt]
	// starts counts those of MDT 0.
	starts uint64
	tasks  sync.WaitGroup
	// lossPercent is how many requests get no reply. They run all the same, some of them much later.
	lossPercent atomic.Int32
	// diverged says that a session has ended with cross.ErrDiverged.
	diverged atomic.Bool

	mu     sync.Mutex
	random *rand.Rand // guarded by mu
}

func withCluster(t *testing.T, seed uint64, test func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, random: rand.New(rand.NewPCG(seed, 0))}
		defer c.tasks.Wait()
		for index := range uint32(mdtCount) {
			c.disks[index] = memdev.NewDisk()
			c.start(index)
			defer c.crash(index)
		}
		settle()
		test(t, c)
	})
}

func settle() { time.Sleep(5 * time.Second) }

func (c *cluster) draw(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.random.IntN(n)
}

func (c *cluster) pause(most time.Duration) { time.Sleep(time.Duration(c.draw(int(most)))) }

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// mdt is one start of an MDT. It implements cross.Namespace, and is its own device, whose commits take time.
type mdt struct {
	*memdev.Device
	c           *cluster
	index       uint32
	life        context.Context
	end         context.CancelFunc
	locks       [recordCount]*semaphore.Weighted
	participant *cross.Participant
	coordinator *cross.Coordinator
}

func (c *cluster) start(index uint32) {
	device, err := memdev.Open(c.disks[index], memdev.Options{Specs: []store.Spec{cross.Spec(), {Name: "records"}}, CommitInterval: -1})
	c.must(err)
	m := &mdt{Device: device, c: c, index: index}
	m.life, m.end = context.WithCancel(c.t.Context())
	for record := range m.locks {
		m.locks[record] = semaphore.NewWeighted(1)
	}
	table := cross.Table{Device: m, Index: tableCross}
	m.participant, err = cross.NewParticipant(table, m)
	c.must(err)
	if index == 0 {
		c.starts++
		m.coordinator, err = cross.NewCoordinator(table, c.starts)
		c.must(err)
		for participant := range uint32(mdtCount) {
			c.tasks.Go(func() { m.keepConnected(participant) })
		}
	}
	c.mdts[index].Store(m)
}

func (c *cluster) crash(index uint32) {
	m := c.mdts[index].Load()
	m.end()
	m.Crash()
	_ = m.Close() // It reports the crash.
}

func (m *mdt) WaitCommitted(ctx context.Context, n store.Transno) error {
	if n > m.Committed() {
		m.c.pause(10 * time.Millisecond)
	}
	return m.Device.WaitCommitted(ctx, n)
}

func (m *mdt) get(record byte) (string, error) {
	value, err := m.Get(env.New(), tableRecords, []byte{record})
	if errors.Is(err, store.ErrNotFound) {
		err = nil
	}
	return string(value), errors.Join(err, m.life.Err())
}

func (m *mdt) publish(rider cross.Rider) (store.Transno, error) {
	tx := m.Begin(env.New())
	rider(tx)
	return m.Publish(tx)
}

var errNoRecord = errors.New("there is no such record")

func (m *mdt) Prepare(ctx context.Context, part []byte) (records []byte, unlock func(), err error) {
	if part[0] >= recordCount {
		return nil, nil, errNoRecord
	}
	lock := m.locks[part[0]]
	if err := lock.Acquire(ctx, 1); err != nil {
		return nil, nil, err
	}
	value, err := m.get(part[0])
	if err != nil {
		lock.Release(1)
		return nil, nil, err
	}
	return []byte(value), func() { lock.Release(1) }, nil
}

// places names one record of each participant.
type places map[uint32]byte

// change adds a name to records, and has the values on which it was decided.
type change struct {
	Name   string
	Places places
	Before map[uint32][]byte
}

func (m *mdt) Apply(_ context.Context, encoded []byte, rider cross.Rider) error {
	var ch change
	if err := json.Unmarshal(encoded, &ch); err != nil {
		return err
	}
	record := ch.Places[m.index]
	value, err := m.get(record)
	if err != nil {
		return err
	}
	if before := string(ch.Before[m.index]); value != before {
		m.c.t.Errorf("MDT %d applies %s to %q, but it was decided on %q", m.index, ch.Name, value, before)
	}
	_, err = m.publish(func(tx *store.Tx) {
		tx.Put(tableRecords, []byte{record}, []byte(value+" "+ch.Name))
		rider(tx)
	})
	return err
}

// use calls a client's step with a record locked. It fails only if the MDT crashes.
func (m *mdt) use(record byte, step func(value string)) error {
	ctx, cancel := context.WithTimeout(m.life, time.Minute)
	defer cancel()
	select {
	case <-m.participant.Recovered():
	case <-ctx.Done():
	}
	value, unlock, err := m.Prepare(ctx, []byte{record})
	if errors.Is(err, context.DeadlineExceeded) {
		m.c.t.Errorf("record %d of MDT %d stays locked", record, m.index)
	}
	if err != nil {
		return err
	}
	defer unlock()
	step(string(value))
	return nil
}

// operation adds a name to some records.
func (m *mdt) operation(name string, at places) cross.Operation {
	op := cross.Operation{Parts: map[uint32][]byte{}, Publish: m.publish}
	for index, record := range at {
		op.Keys = append(op.Keys, fmt.Sprint(index, record))
		op.Parts[index] = []byte{record}
	}
	op.Decide = func(records map[uint32][]byte) ([]byte, error) {
		return json.Marshal(change{Name: name, Places: at, Before: records})
	}
	return op
}

func (c *cluster) do(ctx context.Context, name string, at places) error {
	first := c.mdts[0].Load()
	return first.coordinator.Do(ctx, first.operation(name, at))
}

// counts lists how often each of some records has a name. It leaves out the MDTs that crash meanwhile.
func (c *cluster) counts(name string, at places) (counts []int) {
	for index, record := range at {
		_ = c.mdts[index].Load().use(record, func(value string) {
			counts = append(counts, strings.Count(strings.ReplaceAll(value, " ", "  ")+" ", " "+name+" "))
		})
	}
	return counts
}

func (c *cluster) want(name string, at places, want int) {
	c.t.Helper()
	for _, count := range c.counts(name, at) {
		if count != want {
			c.t.Errorf("a record of %v has %s %d times, want %d", at, name, count, want)
		}
	}
}
