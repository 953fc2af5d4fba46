package client

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/mdc"
)

const (
	// lookupsPerPage is how many names of a folder are asked for one by one until a page of it is fetched. They cost about what the page does, so that a
	// program which wants no other name loses half of its speed at worst.
	lookupsPerPage = 48
	// lookaheadPages bounds the pages of one folder: more would push each other out of the cache.
	lookaheadPages = 64
	// lookaheadLeast is how far a first page must get among the cookies, which are hashes of 63 bits. Below it all pages together would not bring
	// a quarter of the folder, and few of the names that are wanted.
	lookaheadLeast = 1 << 63 / (4 * lookaheadPages)
	// lookaheadIdle is the pause after which lookups in a folder count anew.
	lookaheadIdle = time.Second
)

// lookahead is statahead for programs that know their files' names without a listing: it counts lookups that the MDT had to answer, by folder. Slots are
// shared, which costs requests only.
type lookahead struct {
	slots [64]lookups
}

// lookups is those of one folder.
type lookups struct {
	mu     sync.Mutex // held while a page is fetched; nobody waits for it
	folder uint64     // guarded by mu
	last   time.Time  // guarded by mu
	count  int        // guarded by mu
	// left is how many pages may still be fetched, the next one behind cookie. guarded by mu
	left   int
	cookie uint64
}

// lookedUp notes that the MDT has found a name whose inode was not cached, and now and then fetches entries of its folder with attributes and locks. It
// does not where other clients are removing names: they would have to call these locks back.
func (c *Client) lookedUp(ctx context.Context, who *mdc.Caller, folder fid.FID) {
	ino := folder.Ino()
	l := &c.lookahead.slots[metacache.Mix(ino)%uint64(len(c.lookahead.slots))]
	if c.ahead.max.Load() == 0 || c.meta.LosesNames(folder) || !l.mu.TryLock() {
		return
	}
	defer l.mu.Unlock()
	now := time.Now()
	if l.folder != ino || now.Sub(l.last) > lookaheadIdle {
		l.folder, l.count, l.left, l.cookie = ino, 0, lookaheadPages, 0
	}
	l.last = now
	if l.count++; l.count%lookupsPerPage != 0 || l.left == 0 {
		return
	}
	d := Dir{c: c, f: folder, who: *who, at: l.cookie}
	err := d.fetch(ctx, true) // The caller may not be allowed to list the folder.
	for rest := d.next; err == nil && len(rest) > 0; l.cookie = d.ent.Cookie {
		rest, err = mdc.DecodeDirent(rest, &d.ent)
	}
	if l.left--; err != nil || d.eof || l.cookie < lookaheadLeast {
		l.left = 0
	}
}
