package client

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/dom"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/handover"
)

// This file reads ahead across files. When a task that opens files in order meets one that is not cached, one request fetches handles, locks and
// first bytes of that file and of the next ones. The task's opens then find cached opens.

const (
	// aheadWindowMin is how many files are opened ahead at first. The window doubles with each request.
	aheadWindowMin = 8
	// aheadBytesMax bounds the bytes that wait for their files to be opened, unless the limits of the data cache are lower.
	aheadBytesMax = 16 << 20
	// aheadFileBytes is the most that is fetched of one file: all that the default layout keeps on the MDT.
	aheadFileBytes = 64 << 10

	// Credit bounds the waste. A file costs creditPerFile when it is opened ahead, and earns twice that when it is used. An open that has to
	// ask the MDT earns 1, so that read-ahead is tried again.
	creditPerFile = 8
	creditMax     = 1024 * creditPerFile
)

// openAhead is a mount's read-ahead across files.
type openAhead struct {
	c             *Client
	fetched, hits *stats.Counter

	mu     sync.Mutex
	credit int // guarded by mu
	// walks is by thread. A new thread continues the newest walk, as the commands of a shell's loop do. guarded by mu
	walks  [64]walk
	newest walk
}

func (a *openAhead) init(c *Client, reg *stats.Registry, at string) {
	a.c, a.credit = c, creditMax
	a.fetched = reg.Counter(at+"open_ahead_files", "Files that were fetched in batches, ahead of their opens.")
	a.hits = reg.Counter(at+"open_ahead_hits", "Those of open_ahead_files that an application has opened.")
}

func (a *openAhead) earn(credit int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.credit = min(a.credit+credit, creditMax)
}

// used notes that an application has opened a file that was opened ahead.
func (a *openAhead) used() {
	a.hits.Inc()
	a.earn(2 * creditPerFile)
}

// step is walk.step for a thread's walk, within the credit.
func (a *openAhead) step(thread uint32, dir uint64, file fileKey, count int) (order fileOrder, window int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	w := &a.walks[thread%uint32(len(a.walks))]
	if w.thread != thread {
		*w = a.newest
		w.thread = thread
	}
	order, window = w.step(dir, file, count)
	a.newest, a.credit = *w, min(a.credit+1, creditMax)
	return order, min(window, a.credit/creditPerFile, wire.AheadFilesMax-1)
}

// limit is the memory for bytes that were read ahead.
func (a *openAhead) limit() int64 {
	p := &a.c.params
	if p.cache == nil {
		return 0
	}
	return min(aheadBytesMax, p.limits().Max, p.cache.Limit()/aheadPart)
}

// fetchIfDue precedes an open of f for reading, and reads ahead if the task has an order.
// It waits for the MDT until ctx ends; errors are left to the open.
func (a *openAhead) fetchIfDue(ctx context.Context, who *mdc.Caller, by *opener, f fid.FID) {
	c := a.c
	n := c.nodes.find(f.Ino())
	first, ok := a.missing(n, by)
	if !ok {
		return
	}
	dir, count := c.nodes.dirs.parent(n)
	key, _ := n.key()
	order, window := a.step(who.PID, dir, key, count)
	room := min(a.limit()-c.heads.AheadBytes(), wire.AheadBytesMax) - dom.MemoryFor(first.Room)
	if window = min(window, c.opens.room()-1); window < aheadWindowMin || room <= 0 || c.sharing.losingNames.is(dir) {
		return
	}
	files := []mdc.AheadFile{first}
	for _, next := range c.nodes.dirs.after(dir, order, key, window) {
		if file, ok := a.missing(c.nodes.find(next.ino), by); ok && file.FID != f {
			if room -= dom.MemoryFor(file.Room); room < 0 {
				break
			}
			files = append(files, file)
		}
	}
	if len(files) == 1 {
		return
	}
	a.earn(-creditPerFile * len(files))
	caller, done := mdc.Caller{Cred: by.cred, PID: who.PID, Job: who.Job}, make(chan struct{})
	caller.Uncheck() // The kernel has checked permission for the first file only.
	go func() {      // The reply brings handles and locks, so somebody has to take it even if the application is killed.
		defer close(done)
		a.fetch(&caller, by, files)
	}()
	_ = handover.Await(ctx, done)
}

// missing tells what a file, whose node may be nil, lacks for being opened and read without a request to the MDT. ok is false if that is nothing,
// or if the file cannot have a cached open.
func (a *openAhead) missing(n *node, by *opener) (file mdc.AheadFile, ok bool) {
	if n == nil || a.c.hot.is(n.fid.Ino()) {
		return file, false
	}
	locked, loaded := a.c.heads.Cached(n.fid)
	n.mu.Lock()
	defer n.mu.Unlock()
	file = mdc.AheadFile{FID: n.fid, Open: !n.open.servesLocked(by)}
	size := min(layout.OnMDTOf(n.layout), aheadFileBytes)
	if size > 0 && !locked {
		file.Want = ldlm.DOM
	}
	if n.describesFileLocked() {
		size = min(size, n.attr.Size)
	}
	if !loaded && !(locked && n.pages) {
		file.Room = int(size)
	}
	return file, n.held&ldlm.Lookup != 0 && n.attr.IsFile() && (file.Open || file.Want != 0 || file.Room > 0)
}

// fetch opens files ahead and caches the reply.
func (a *openAhead) fetch(who *mdc.Caller, by *opener, files []mdc.AheadFile) {
	c, before, limit := a.c, make([]asked, len(files)), a.limit()
	var wish mdc.Entry
	for i := range files {
		before[i] = c.ask(files[i].FID, &wish)
		files[i].Want |= wish.Want
	}
	_ = c.mdc.OpenAhead(c.ctx, who, by.flags, files, func(i int, e *mdc.Entry) {
		a.fetched.Inc()
		c.keep(&before[i], e, false, name{})
		if e.Handle != 0 && c.opens.add(by, &before[i], e, 0) == nil {
			c.opens.close(e.Attr.FID, e.Handle)
		}
		if e.HasData {
			c.heads.OpenedAhead(e, limit)
		}
		if n := before[i].n; n != nil {
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.open != nil {
				n.open.ahead = true
			}
		}
	})
}
