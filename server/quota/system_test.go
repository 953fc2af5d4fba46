package quota_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/quota/qmt"
	"github.com/strakefs/strake/server/quota/qsd"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

// system is a master and OSTs that have nothing but their quota, with clients that write bytes of nothing.
type system struct {
	t      *testing.T
	disk   *memdev.Disk
	dev    *memdev.Device
	inodes *quota.Book
	osts   []*ost
	// These are added to each commit, to the way of each reply of the master, and to each pause before a write comes again.
	commitTime, replyTime, resendTime time.Duration
	// deadline, unless zero, ends the writes that come again and again.
	deadline time.Time

	mu     sync.Mutex
	master *qmt.Master // replaced when it is started again; guarded by mu
	late   []func()    // what OSTs hear of later; guarded by mu
}

// ost is one OST: a slave and its book.
type ost struct {
	s      *system
	number uint32
	book   *quota.Book
	slave  *qsd.Slave

	mu    sync.Mutex
	down  bool
	saved map[quota.ID]bool
}

func (o *ost) Number() uint32 { return o.number }
func (o *ost) Name() string   { return fmt.Sprintf("strake-OST%04x", o.number) }
func (o *ost) Up() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.down
}

func (o *ost) Quota(ctx context.Context, m *wirepb.QuotaSlaveRequest, r *wirepb.QuotaSlaveReply) error {
	if !o.Up() {
		return status.NotConnected
	}
	time.Sleep(time.Millisecond) // The network's.
	return o.slave.Serve(ctx, m, r)
}

func newSystem(t *testing.T, osts int) *system {
	s := &system{t: t, disk: memdev.NewDisk()}
	for i := range osts {
		o := &ost{s: s, number: uint32(i), saved: map[quota.ID]bool{}}
		o.start(nil)
		s.osts = append(s.osts, o)
	}
	s.start()
	return s
}

func (o *ost) start(limited []quota.ID) {
	var slave *qsd.Slave
	o.book = quota.NewBook(func(a *quota.Account) { slave.Opened(a) })
	slave = qsd.New(qsd.Options{
		Name: o.Name(), Book: o.book,
		Ask: func(ctx context.Context, m *wirepb.QuotaAsk, r *wirepb.QuotaAskReply) error {
			time.Sleep(time.Millisecond)
			o.s.mu.Lock()
			master := o.s.master
			o.s.mu.Unlock()
			defer time.Sleep(o.s.replyTime)
			return master.Ask(ctx, o.number, m, r)
		},
		Save: func(id quota.ID, limited bool) error {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.saved[id] = limited
			return nil
		},
	})
	slave.Start(limited)
	o.slave = slave
}

func (s *system) start() {
	specs := qmt.Specs()
	dev, err := memdev.Open(s.disk, memdev.Options{Specs: specs})
	if err != nil {
		s.t.Fatal(err)
	}
	s.dev = dev
	var master *qmt.Master
	s.inodes = quota.NewBook(func(a *quota.Account) { master.Opened(a) })
	master, err = qmt.New(qmt.Options{Device: slowDevice{dev, s}, Tables: qmt.TablesAt(0), FSName: "strake", Target: "strake-MDT0000", Inodes: s.inodes,
		Slaves: func() []qmt.Slave {
			all := make([]qmt.Slave, len(s.osts))
			for i, o := range s.osts {
				all[i] = o
			}
			return all
		}, CatchUp: s.catchUp})
	if err != nil {
		s.t.Fatal(err)
	}
	s.mu.Lock()
	s.master = master
	s.mu.Unlock()
	for _, o := range s.osts {
		master.Connected(o)
	}
}

func (s *system) stop() {
	s.master.Close()
	if err := s.dev.Close(); err != nil {
		s.t.Error(err)
	}
}

func (s *system) close() {
	s.stop()
	for _, o := range s.osts {
		o.slave.Close()
	}
}

var root = &attr.Cred{}

// ctl is a command of root's.
func (s *system) ctl(q *wirepb.QuotactlRequest) *wirepb.QuotactlReply {
	s.t.Helper()
	var r wirepb.QuotactlReply
	if err := s.master.Quotactl(s.t.Context(), root, q, &r); err != nil {
		s.t.Fatalf("%v: %v", q, err)
	}
	return &r
}

// limit sets an id's limits of space.
func (s *system) limit(id quota.ID, soft, hard int64) {
	s.t.Helper()
	s.ctl(&wirepb.QuotactlRequest{Cmd: 3, Kind: uint32(id.Kind), Id: id.Num, Valid: 3,
		Limits: &wirepb.QuotaLimits{BlockSoft: uint64(soft), BlockHard: uint64(hard)}})
}

func (s *system) report(id quota.ID) *wirepb.QuotaReport {
	s.t.Helper()
	return s.ctl(&wirepb.QuotactlRequest{Cmd: 1, Kind: uint32(id.Kind), Id: id.Num}).Reports[0]
}

func (s *system) used(id quota.ID) (sum int64) {
	for _, o := range s.osts {
		if a, ok := o.book.Look(id); ok {
			sum += a.Bytes.Load()
		}
	}
	return sum
}

// client is one client's part at one OST: what it may gather, and has gathered.
type client struct {
	o *ost
	c *qsd.Client

	mu       sync.Mutex
	allowed  map[quota.Owner]int64
	gathered map[quota.Owner]int64
	free     map[quota.Owner]bool
	void     uint64
	// writing is held by who has taken gathered data out and not had the answer.
	writing sync.RWMutex
}

func (o *ost) join() *client {
	c := &client{o: o, c: o.slave.Join(), allowed: map[quota.Owner]int64{}, gathered: map[quota.Owner]int64{}, free: map[quota.Owner]bool{}}
	c.c.Connected(func(_ context.Context, m *wirepb.QuotaRecall) error {
		c.mu.Lock()
		c.void = max(c.void, m.Epoch)
		clear(c.allowed)
		clear(c.free)
		c.mu.Unlock()
		c.sync()
		c.writing.Lock() // What others have taken is answered too.
		defer c.writing.Unlock()
		return nil
	})
	return c
}

// flush writes what was gathered: it cannot be refused.
func (c *client) flush(o quota.Owner, n int64) {
	a := c.o.book.Of(o)
	a.Add(n, 0)
	c.told(o, c.o.slave.Settle(c.c, a, n, 0))
}

func (c *client) told(o quota.Owner, al qsd.Allowance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if al.Epoch < c.void {
		return
	}
	c.free[o] = al.Free
	c.allowed[o] += al.Bytes
}

// write gathers where it may, and writes through else. It returns status.Quota when there is no more.
func (c *client) write(o quota.Owner, n int64) error {
	c.mu.Lock()
	if c.allowed[o] >= n || c.free[o] {
		c.allowed[o] = max(0, c.allowed[o]-n)
		c.gathered[o] += n
		c.mu.Unlock()
		return nil
	}
	c.mu.Unlock()
	c.sync()
	return c.through(o, n)
}

func (c *client) through(o quota.Owner, n int64) error {
	a := c.o.book.Of(o)
	var adm qsd.Admission
	for {
		err := c.o.slave.Admit(a, n, &adm)
		if s := c.o.s; errors.Is(err, status.Again) && (s.deadline.IsZero() || time.Now().Before(s.deadline)) {
			adm.Asked = qsd.AskedBefore
			time.Sleep(2*time.Millisecond + s.resendTime)
			continue
		}
		if err != nil {
			return err
		}
		a.Add(n, 0)
		adm.Done()
		c.told(o, c.o.slave.Settle(c.c, a, 0, 4<<20))
		return nil
	}
}

func (c *client) sync() {
	c.writing.RLock()
	defer c.writing.RUnlock()
	c.mu.Lock()
	left := c.gathered
	c.gathered = map[quota.Owner]int64{}
	c.mu.Unlock()
	for o, n := range left {
		c.flush(o, n)
	}
}

// Many clients write to many OSTs until each is refused: the limit is never passed, and all of it can be used.
func TestALimitIsUsedToTheLastByteAndNeverPassed(t *testing.T) {
	for _, osts := range []int{1, 2, 5} {
		for _, size := range []int64{4 << 10, 1 << 20} {
			t.Run(fmt.Sprintf("%d OSTs, %d KiB", osts, size>>10), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newSystem(t, osts)
					defer s.close()
					who := quota.Owner{UID: 1000, GID: 100, Project: 7}
					id := quota.ID{Kind: quota.User, Num: 1000}
					const hard = 50 << 20
					s.limit(id, 0, hard)
					var wg sync.WaitGroup
					for range 4 {
						for _, o := range s.osts {
							c := o.join()
							wg.Go(func() {
								for c.write(who, size) == nil {
									if got := s.used(id); got > hard {
										t.Errorf("%d bytes in use, the limit is %d", got, hard)
										return
									}
									time.Sleep(100 * time.Microsecond)
								}
								c.sync()
							})
						}
					}
					wg.Wait()
					if got := s.used(id); got != hard {
						t.Errorf("%d bytes in use when everybody is refused, want %d", got, hard)
					}
				})
			})
		}
	}
}

// Random writes, deletions, limits and restarts: what is admitted is within the limit of then.
func TestRandomWorkKeepsWithinTheLimits(t *testing.T) {
	rounds := 12
	if testing.Short() {
		rounds = 3
	}
	seed := uint64(time.Now().UnixNano())
	for round := range rounds {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { randomWork(t, seed+uint64(round)) })
		})
	}
}

func randomWork(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 1))
	s := newSystem(t, 1+rnd.IntN(4))
	defer s.close()
	owners := []quota.Owner{{UID: 1, GID: 1, Project: 1}, {UID: 2, GID: 1}, {UID: 1, GID: 2, Project: 1}, {UID: 3, GID: 3, Project: 2}}
	ids := []quota.ID{{Kind: quota.User, Num: 1}, {Kind: quota.Group, Num: 1}, {Kind: quota.Project, Num: 1}, {Kind: quota.User, Num: 3}}
	hard := map[quota.ID]int64{}
	for _, id := range ids {
		hard[id] = int64(1+rnd.IntN(64)) << 20
		s.limit(id, 0, hard[id])
	}
	check := func(what string) {
		for _, id := range ids {
			if got := s.used(id); got > hard[id] {
				t.Errorf("seed %d: %s: %v uses %d, the limit is %d", seed, what, id, got, hard[id])
			}
		}
	}
	var clients []*client
	for range 3 {
		for _, o := range s.osts {
			clients = append(clients, o.join())
		}
	}
	var wg sync.WaitGroup
	for i, c := range clients {
		own := rand.New(rand.NewPCG(seed, uint64(i+2)))
		wg.Go(func() {
			has := map[quota.Owner]int64{}
			for range 300 {
				who := owners[own.IntN(len(owners))]
				n := int64(1+own.IntN(256)) << 12
				switch own.IntN(8) {
				case 0: // Deletes some of what it has written.
					c.sync()
					if k := min(n, has[who]); k > 0 {
						c.o.book.Of(who).Add(-k, 0)
						has[who] -= k
					}
				case 1:
					c.sync()
				default:
					if c.write(who, n) == nil {
						has[who] += n
					}
				}
				check("writing")
				time.Sleep(time.Duration(own.IntN(1000)) * time.Microsecond)
			}
			c.sync()
		})
	}
	wg.Wait()
	check("at the end")
}

// After a restart of the master, with an OST away, what that OST uses still counts.
func TestAnOSTThatIsAwayStillCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSystem(t, 2)
		defer s.close()
		who, id := quota.Owner{UID: 5}, quota.ID{Kind: quota.User, Num: 5}
		s.limit(id, 0, 10<<20)
		a, b := s.osts[0].join(), s.osts[1].join()
		for range 6 {
			if err := a.through(who, 1<<20); err != nil {
				t.Fatal(err)
			}
		}
		s.osts[0].mu.Lock()
		s.osts[0].down = true
		s.osts[0].mu.Unlock()
		s.stop()
		s.start()
		n := 0
		for b.through(who, 1<<20) == nil {
			n++
		}
		if got := s.used(id); got > 10<<20 || n == 0 {
			t.Errorf("%d bytes in use after %d more writes, the limit is %d", got, n, 10<<20)
		}
	})
}

// A soft limit may be passed for its grace time; then it acts as a hard one, until it is kept again.
func TestGraceTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSystem(t, 2)
		defer s.close()
		who, id := quota.Owner{UID: 5}, quota.ID{Kind: quota.User, Num: 5}
		s.ctl(&wirepb.QuotactlRequest{Cmd: 5, Kind: 1, Valid: 16 | 32, Limits: &wirepb.QuotaLimits{BlockGrace: 60, InodeGrace: 60}})
		s.limit(id, 10<<20, 100<<20)
		c := s.osts[1].join()
		write := func(n int) error {
			for range n {
				if err := c.through(who, 1<<20); err != nil {
					return err
				}
			}
			return nil
		}
		if err := write(10); err != nil || s.report(id).Limits.BlockGrace != 0 {
			t.Fatalf("up to the soft limit: %v, grace until %d", err, s.report(id).Limits.BlockGrace)
		}
		if err := write(5); err != nil || s.report(id).Limits.BlockGrace == 0 {
			t.Fatalf("past the soft limit: %v, grace until %d", err, s.report(id).Limits.BlockGrace)
		}
		time.Sleep(65 * time.Second)
		if err := write(1); !errors.Is(err, status.Quota) {
			t.Fatalf("after the grace time: %v", err)
		}
		s.osts[1].book.Of(who).Add(-8<<20, 0)
		time.Sleep(3 * time.Second)
		if got := s.report(id).Limits.BlockGrace; got != 0 {
			t.Fatalf("below the soft limit again: grace until %d", got)
		}
		if err := write(5); err != nil {
			t.Fatalf("past the soft limit, below the hard one again: %v", err)
		}
	})
}

// Limits that are set while clients gather hold from the moment that setting them has returned.
func TestALimitSetWhileClientsWriteHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSystem(t, 3)
		defer s.close()
		who, id := quota.Owner{UID: 5, Project: 3}, quota.ID{Kind: quota.Project, Num: 3}
		var wg sync.WaitGroup
		for _, o := range s.osts {
			c := o.join()
			wg.Go(func() {
				for c.write(who, 64<<10) == nil {
					time.Sleep(time.Millisecond)
				}
				c.sync()
			})
		}
		time.Sleep(200 * time.Millisecond)
		s.limit(id, 0, 1<<20) // Below what is there already.
		at := s.used(id)
		wg.Wait()
		if got := s.used(id); at < 1<<20 || got > at {
			t.Errorf("%d bytes in use, %d when the limit of 1 MiB was set", got, at)
		}
	})
}

// Ids without limits of their own have the default ones, new ids too; an id with its own limit of none has none.
// The OST that was refused last has no share to give back, and must hear of the new limit all the same.
func TestALimitThatIsSetAgainHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSystem(t, 2)
		defer s.close()
		user, owner := quota.ID{Kind: quota.User, Num: 7}, quota.Owner{UID: 7}
		full, empty := s.osts[0].join(), s.osts[1].join()
		s.limit(user, 0, 1<<20)
		if err := full.through(owner, 1<<20); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := empty.through(owner, 4096); !errors.Is(err, status.Quota) {
				t.Fatalf("a write at the limit: %v", err)
			}
			s.limit(user, 0, 0)
			s.limit(user, 0, 1<<20)
		}
	})
}

func TestDefaultLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSystem(t, 2)
		defer s.close()
		s.ctl(&wirepb.QuotactlRequest{Cmd: 8, Kind: 1, Valid: 3, Limits: &wirepb.QuotaLimits{BlockHard: 3 << 20}})
		s.limit(quota.ID{Kind: quota.User, Num: 9}, 0, 0)
		c := s.osts[0].join()
		for uid, want := range map[uint32]int{8: 3, 9: 10, 0: 10} {
			n := 0
			for n < 10 && c.through(quota.Owner{UID: uid}, 1<<20) == nil {
				n++
			}
			if n != want {
				t.Errorf("user %d has written %d MiB, want %d", uid, n, want)
			}
		}
		s.ctl(&wirepb.QuotactlRequest{Cmd: 8, Kind: 1, Valid: 3, Limits: &wirepb.QuotaLimits{}})
		if err := c.through(quota.Owner{UID: 8}, 5<<20); err != nil {
			t.Errorf("without a default limit: %v", err)
		}
	})
}

// Those who have used most of their limits come first, of bytes or of inodes.
func TestNear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSystem(t, 2)
		defer s.close()
		c := s.osts[1].join()
		for uid := range uint32(50) {
			s.limit(quota.ID{Kind: quota.User, Num: uid + 1}, 0, 100<<20)
			if err := c.through(quota.Owner{UID: uid + 1}, int64(uid+1)<<20); err != nil {
				t.Fatal(err)
			}
		}
		s.ctl(&wirepb.QuotactlRequest{Cmd: 3, Kind: 2, Id: 7, Valid: 8, Limits: &wirepb.QuotaLimits{InodeHard: 10}})
		s.inodes.Charge(quota.Owner{GID: 7}, 0, 9)
		got, err := s.master.Near(t.Context(), 3)
		if err != nil || len(got) != 3 || got[0].Kind != 2 || got[0].Inodes != 9 || got[1].Id != 50 || got[1].Bytes != 50<<20 || got[2].Id != 49 {
			t.Errorf("%v, %v", got, err)
		}
	})
}

var _ store.KV = (*memdev.Device)(nil)
