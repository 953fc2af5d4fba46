package boltdev

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
	bolt "go.etcd.io/bbolt"
)

// state is the database as one commit has left it. What readers use of it does not change once it is current.
type state struct {
	records
	meta      boltfile.Meta
	pages     *boltfile.Pager
	freePages boltfile.Page // see boltfile.Pager.ReadFreelist
	catalog   boltfile.Catalog
	summed    bool
	tables    []table        // those of the Specs, then the others that the database has
	heights   []atomic.Int32 // by table; see boltfile.Cursor
	repairs   uint64         // counts the commits and rebuilds that have removed damage

	users    int       // guarded by readers.mu
	replaced time.Time // zero while it is current; guarded by readers.mu
	// pin keeps bbolt from reusing the pages. The writer takes it while the state is current; from then on it is
	// guarded by readers.mu.
	pin *bolt.Tx
}

// table is one table of a state.
type table struct {
	boltfile.Tree
	sweeper
	table string
	// lost is the ranges in which a missing key may have been lost.
	lost damages
	// stale is the ranges in which the bucket's records may be outdated, because a part of the journal is lost. They
	// are in lost too. A device that may write rebuilds its database before it has any.
	stale damages
}

// bucket returns any bucket's tree.
func (s *state) bucket(name string) *boltfile.Tree {
	return boltfile.NewTree(s.pages, s.catalog, name, s.summed)
}

// bind makes the tables follow the state's pages, catalog and lost ranges.
func (s *state) bind() {
	s.heights = make([]atomic.Int32, len(s.tables))
	for i := range s.tables {
		t := &s.tables[i]
		t.Pages = s.pages
		t.Summed = s.summed
		t.Header = s.catalog.Header(t.Name)
		t.lost = s.lost.of(t.table)
	}
}

// load reads the list of free pages and the catalog of a commit that this process has made.
func (s *state) load(pages boltfile.Pager, m boltfile.Meta) (err error) {
	pages.Reset(m.Pages)
	if s.freePages, pages.Free, err = pages.ReadFreelist(m); err == nil {
		s.catalog, _, err = boltfile.ReadCatalog(&pages, m.Root)
	}
	s.meta = m
	s.pages = &pages
	s.bind()
	return err
}

// successor returns the beginning of the next state.
func (s *state) successor() *state {
	return &state{records: s.records, summed: s.summed, tables: slices.Clone(s.tables), repairs: s.repairs}
}

// inBacklog reports whether damage is that of one record which a change in the backlog replaces.
func (s *state) inBacklog(d store.Damage) bool {
	i := slices.IndexFunc(s.tables, func(t table) bool { return t.table == d.Table })
	return i >= 0 && s.tables[i].replaces(&d)
}

func (t *table) replaces(d *store.Damage) bool {
	_, ok := t.backlog.search(d.From)
	return ok && isOneKey(d)
}

func (s *state) unpin() {
	if s.pin != nil {
		_ = s.pin.Rollback() // of a read transaction; it cannot fail but by being closed
		s.pin = nil
	}
}

// readers hands out the current state.
type readers struct {
	d       *Device
	mu      sync.Mutex
	current atomic.Pointer[state] // changes under mu and Device.writeMu
	old     []*state              // replaced and still in use, oldest first; guarded by mu
	closed  bool                  // guarded by mu
}

// take returns the current state, whose pages stay until it is given back.
func (p *readers) take() (*state, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, p.d.stoppedErr()
	}
	s := p.current.Load()
	s.users++
	return s, nil
}

func (p *readers) give(s *state) {
	p.mu.Lock()
	s.users--
	last := s.users == 0 && !s.replaced.IsZero()
	p.mu.Unlock()
	if last {
		s.unpin()
		p.mu.Lock()
		p.old = slices.DeleteFunc(p.old, func(o *state) bool { return o == s })
		p.mu.Unlock()
	}
}

// show makes a state the current one, or with nil ends all reading. Precondition: Device.writeMu is held.
func (p *readers) show(next *state) {
	p.mu.Lock()
	s := p.current.Load()
	if p.closed = next == nil; !p.closed {
		p.current.Store(next)
	}
	s.replaced = time.Now()
	s.users++
	p.old = append(p.old, s)
	p.mu.Unlock()
	p.give(s)
}

// outlive waits until the states that have been replaced so far are given back.
func (p *readers) outlive() {
	for now := time.Now(); ; time.Sleep(time.Millisecond) {
		p.mu.Lock()
		left := len(p.old) > 0 && !p.old[0].replaced.After(now)
		p.mu.Unlock()
		if !left {
			return
		}
	}
}

// oldest tells how long ago the oldest state in use was replaced by a newer one, which is how long it has kept pages
// from being used again, and how many readers are at work.
func (p *readers) oldest() (age time.Duration, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.old {
		n += s.users
	}
	if len(p.old) > 0 {
		age = time.Since(p.old[0].replaced)
	}
	if !p.closed {
		n += p.current.Load().users
	}
	return age, n
}

// hasDeviceBuckets reports whether the catalog has the buckets that every device has.
func hasDeviceBuckets(c boltfile.Catalog) bool {
	return c.Header(bucketDevice) != nil && c.Header(bucketLabel) != nil
}
