package client

import (
	"context"

	"github.com/strakefs/strake/internal/base/handover"
)

// pageAhead is the next page of a long listing with attributes, which is fetched while the application works on the
// present one.
type pageAhead struct {
	// dir fetches the page, and belongs to that goroutine until done is closed.
	dir  Dir
	err  error
	done chan struct{}
}

// fetchAhead begins to fetch the page behind d.ent, the last entry of the present one. It does so only once the cache
// has proved large enough for the inodes of several pages, and not for ReadNarrow, whose pages overlap. Precondition:
// d.mu is held.
func (d *Dir) fetchAhead() {
	if !d.wide || d.eof || !d.c.meta.InLargeDirectory(d.ent.FID) {
		return
	}
	p := &pageAhead{dir: Dir{c: d.c, f: d.f, who: d.who, at: d.ent.Cookie}, done: make(chan struct{})}
	d.nextPage = p
	d.c.retire.aside(func() {
		p.err = p.dir.fetch(d.c.ctx, true)
		close(p.done)
	})
}

// turnPage makes the page behind d.at the present one. Precondition: d.mu is held.
func (d *Dir) turnPage(ctx context.Context, plus bool) error {
	p := d.nextPage
	d.nextPage = nil
	if p != nil && p.dir.at == d.at && handover.Await(ctx, p.done) == nil && p.err == nil {
		d.c.dirBuffers.Put((*[dirBuffer]byte)(d.buf))
		d.buf = p.dir.buf
		d.next = p.dir.next
		d.eof = p.dir.eof
		d.ent.FID = p.dir.ent.FID
		d.ent.Cookie = p.dir.ent.Cookie
	} else if err := d.fetch(ctx, plus); err != nil {
		return err
	}
	if plus && d.ent.Cookie > d.at { // Only a page that has come from the MDT has been decoded.
		d.fetchAhead()
	}
	return nil
}
