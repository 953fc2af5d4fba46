package metacache

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
)

// This file caches the inodes that a listing with attributes brings.

// PageRequest is what was known of a directory and of a page's entries when that page was requested.
type PageRequest struct {
	dir Request
	// entries has those whose attributes were under locks. It may be nil.
	entries LockedEntries
}

// LockedEntries has what was known of those entries of a page whose attributes were under locks.
type LockedEntries map[fid.FID]Request

// Locked returns those entries of a page, and reports whether they are most of all.
func (c *Cache) Locked(page []byte) (locked LockedEntries, most bool) {
	locked = LockedEntries{}
	var e mdc.Dirent
	all := 0
	for ; len(page) > 0; all++ {
		var err error
		if page, err = mdc.DecodeDirent(page, &e); err != nil {
			break
		}
		var r Request
		c.inodes.snapshot(e.FID, &r)
		if r.held&attrBits == attrBits {
			locked[e.FID] = r
		}
	}
	return locked, len(locked) >= all-all/16
}

// BeginPage comes before the request for a page of a directory. entries may be nil.
func (c *Cache) BeginPage(dir fid.FID, entries LockedEntries) PageRequest {
	r := PageRequest{dir: Request{at: c.changes.now()}, entries: entries}
	c.inodes.snapshot(dir, &r.dir)
	return r
}

// KeepEntries caches the entries of a page with attributes, under the locks that came with them or were held before. It
// decodes each into last, and uses e as scratch. mostCached says that most of them were cached already.
func (c *Cache) KeepEntries(r *PageRequest, dir fid.FID, p *mdc.Page, last *mdc.Dirent, e *mdc.Entry) (mostCached bool, err error) {
	mdt := c.mdts.Of(dir).MDC
	all, cached := 0, 0
	for rest := p.Buf[:p.N]; len(rest) > 0; all++ {
		if rest, err = mdc.DecodeDirent(rest, last); err != nil {
			return false, err
		}
		if c.inodes.find(last.FID) != nil {
			cached++
		}
		if p.Want != 0 {
			e.Lock, e.Bits = mdt.Adopt(p, last)
		}
		before := r.entries[last.FID]
		if last.HasAttr && (e.Lock != 0 || before.inode != nil) {
			before.at = r.dir.at
			e.Attr = last.Attr
			e.Layout = append(e.Layout[:0], last.Layout...)
			var entry name
			if !IsDots(last.Name) {
				entry = name{dir.Ino(), string(last.Name)}
			}
			c.keep(&before, e, false, entry)
			c.inodes.dirs.listed(c.inodes.find(last.FID), last)
		}
		mdt.Settle(e)
	}
	return cached >= all-all/16, nil
}

// KeepPage caches a page, if the directory's lock has been held all the time since r.
func (c *Cache) KeepPage(r *PageRequest, dir fid.FID, p *mdc.Page) {
	if !c.Contended(dir) {
		c.Pages.keep(&r.dir, dir, p)
	}
}

// IsDots reports whether a name is "." or "..".
func IsDots(name []byte) bool { return string(name) == "." || string(name) == ".." }
