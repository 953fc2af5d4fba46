package lfs

import (
	"errors"
	"path"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/virtual"
)

// Folders are read by this many at once at least, and at most: they wait for the servers most of the time.
const (
	lookersLeast = 4
	lookersMost  = 32
)

// A large folder is read in up to partsMost parts at once, each of partPages pages at least.
const (
	partsMost = 4
	partPages = 4
)

// part is a part of a folder that has to be read: the entries with cookies above after, and up to until.
type part struct {
	path string
	// folder is what the path led to when it was found. Where it leads elsewhere, nothing is read.
	folder fid.FID
	// from is how much of the path was given on the command line, depth how far below it the folder's entries are.
	from, depth  int
	after, until uint64
}

// search is one run of find. What is left to read is a stack, the last found first, so that it stays short: a folder's next page lies below the
// folders found on this one.
type search struct {
	s *session
	q *query
	// needs is what is wanted of every entry.
	needs needs

	mu sync.Mutex
	// more tells that there is something to read, or nothing any more. Its lock is mu.
	more sync.Cond
	// left is what has to be read; busy is how many read. guarded by mu
	left []part
	busy int
	// failed is why the output takes no more. guarded by mu, as is all use of s
	failed error
}

// find runs a query.
func (s *session) find(q *query) error {
	defer s.count()()
	return s.search(q)
}

// search is find without a line of progress.
func (s *session) search(q *query) error {
	f := &search{s: s, q: q, needs: q.needs()}
	f.more.L = &f.mu
	known, err := mounts()
	if err != nil {
		return err
	}
	for _, name := range q.paths {
		f.top(name, known)
	}
	var group sync.WaitGroup
	for range min(max(2*runtime.GOMAXPROCS(0), lookersLeast), lookersMost) {
		group.Go(f.read)
	}
	group.Wait()
	return f.failed
}

// top looks at what the command line names.
func (f *search) top(name string, known []mount) {
	l := looker{search: f}
	e := &l.entry
	err := e.stat(name)
	if err == nil && !slices.ContainsFunc(known, func(m mount) bool { return m.dev == e.dev }) {
		err = errNotStrake
	}
	if err != nil {
		f.fail(name, err)
		return
	}
	if !f.learnDamaged(name) || !f.learnReachable(name) {
		return
	}
	e.dir, e.top, e.from, e.Name = name, true, len(name), []byte(path.Base(name))
	l.look()
	if e.IsDir() && f.q.maxDepth > 0 {
		l.inside = append(l.inside, part{path: name, from: len(name), depth: 1, until: virtual.CookieMax})
	}
	f.deliver(&l)
}

// fail reports that something could not be looked at. What has vanished meanwhile is no error.
func (f *search) fail(name string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.s.fail(name, err)
}

// next gives something to read, and false when there is nothing any more.
func (f *search) next() (part, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.left) == 0 && f.busy > 0 {
		f.more.Wait()
	}
	if len(f.left) == 0 || f.failed != nil {
		f.more.Broadcast()
		return part{}, false
	}
	p := f.left[len(f.left)-1]
	f.left = f.left[:len(f.left)-1]
	f.busy++
	return p, true
}

// push adds something to read.
func (f *search) push(parts []part) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.left = append(f.left, parts...)
	f.more.Broadcast()
}

// deliver writes what a looker has to print, so that people see it at once, and adds the folders that it has found.
func (f *search) deliver(l *looker) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.s.looked.Add(int64(l.n))
	if len(l.out) > 0 && f.failed == nil {
		if _, f.failed = f.s.out.Write(l.out); f.failed == nil {
			f.failed = f.s.out.Flush()
		}
	}
	if len(l.inside) > 0 {
		f.left = append(f.left, l.inside...)
		f.more.Broadcast()
	}
	l.out, l.inside, l.n = l.out[:0], l.inside[:0], 0
}

// read reads parts until nothing is left.
func (f *search) read() {
	l := looker{search: f, page: make([]byte, virtual.ValueMax)}
	for {
		p, ok := f.next()
		if !ok {
			return
		}
		if err := l.read(&p); err != nil && !(p.depth > 1 && (vanished(err) || errors.Is(err, errNotStrake))) {
			f.fail(p.path, err)
		}
		f.deliver(&l)
		f.mu.Lock()
		f.busy--
		f.more.Broadcast()
		f.mu.Unlock()
	}
}

// looker is one of those who read.
type looker struct {
	*search
	page   []byte
	entry  found
	out    []byte
	inside []part
	n      int // entries looked at
}

// read looks at a page of a folder's entries. The next page is there for others before that.
func (l *looker) read(p *part) error {
	q := virtual.EntriesQuery{After: p.after, Until: p.until, Names: l.needs == 0}
	short, done, err := shorten(p.path)
	if err != nil {
		return err
	}
	n, err := againInt(func() (int, error) { return unix.Lgetxattr(short, q.Name(), l.page) })
	done()
	switch {
	case errors.Is(err, unix.ENODATA), errors.Is(err, unix.EOPNOTSUPP):
		return errNotStrake
	case err != nil:
		return err
	}
	head, rest, err := virtual.ReadPage(l.page[:n])
	if err != nil {
		return err
	}
	if !p.folder.IsZero() && head.Folder != p.folder {
		return errGone // Something is mounted there, or another folder has its name now.
	}
	if !head.Whole {
		if head.Last <= p.after {
			return errors.New("the mount's answer is damaged: a page of entries without any")
		}
		l.push(p.rest(head.Last))
	}
	e := &l.entry
	e.dir, e.from, e.depth = p.path, p.from, p.depth
	for len(rest) > 0 {
		if rest, err = virtual.ReadEntry(rest, &e.Entry); err != nil {
			return err
		}
		e.have = 0
		l.look()
		if e.IsDir() && p.depth < l.q.maxDepth {
			l.inside = append(l.inside, part{path: join(p.path, string(e.Name)), folder: e.FID, from: p.from, depth: p.depth + 1, until: virtual.CookieMax})
		}
	}
	return nil
}

// rest is what is left of a part behind a cookie. Of a large folder it is several parts, to be read at once: the first page tells how many more there are.
func (p *part) rest(last uint64) []part {
	span, pages := p.until-last, (p.until-last)/(last-p.after)
	count := uint64(1)
	if p.after == 0 {
		count = min(max(pages/partPages, 1), partsMost)
	}
	all := make([]part, count)
	for i := range all {
		all[i] = *p
		all[i].after = last + span/count*uint64(i)
		if i+1 < len(all) {
			all[i].until = last + span/count*uint64(i+1)
		}
	}
	return all
}

// look tests an entry and prints it.
func (l *looker) look() {
	l.n++
	e, q := &l.entry, l.q
	if e.depth < q.minDepth {
		return
	}
	ok, err := l.passes()
	if err == nil && ok {
		for i := range q.actions {
			if err = e.learn(q.actions[i].needs, q.lazy); err != nil {
				break
			}
			l.out = q.actions[i].print(l.out, e)
		}
	}
	if err != nil && !vanished(err) {
		l.fail(e.path(), err)
	}
}

// passes reports whether all tests hold.
func (l *looker) passes() (bool, error) {
	e, q := &l.entry, l.q
	for i := range q.tests {
		t := &q.tests[i]
		if t.files && !e.IsFile() {
			return false, nil
		}
		if err := e.learn(t.needs, q.lazy); err != nil {
			return false, err
		}
		if t.files && e.layout.IsZero() || t.holds(e) == t.not {
			return false, nil
		}
	}
	return q.skip == 0 || !skipped(e.FID, q.skip), nil
}

// skipped chooses a part of all files, always the same, in percent.
func skipped(f fid.FID, percent float64) bool {
	h := f.Ino() * 0x9e3779b97f4a7c15
	h = (h ^ h>>29) * 0xbf58476d1ce4e5b9
	return float64(h>>11)/(1<<53)*100 < percent
}
