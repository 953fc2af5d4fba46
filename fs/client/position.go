package client

import (
	"context"

	"github.com/strakefs/strake/fs/mdc"
)

// This file gives a directory's entries positions of 31 bits, for programs whose off_t has 32. The MDT's cookies have
// 63, and readdir(3) of such a program fails with EOVERFLOW at the first one that does not fit.
//
// Cookies are hashes. Entries whose cookies share the upper 29 bits are a bucket, and an entry's position, from which a
// listing goes on behind it, is
//
//	bits 30..2  bucket; 0 has the dots alone, and bucket 1 takes in what would else be there
//	bits  1..0  3 behind the bucket's last entry; else 0, 1 or 2 behind its first, second or third
//
// Nearly every position is one behind a bucket, which means the same to every handle whatever happens to the directory.
// A position inside a bucket is exact on the handle that gave it out, and on another one as long as that bucket has not
// changed. The fourth entry of a bucket that has more keeps its cookie: a 32-bit program then gets EOVERFLOW rather
// than a listing with a gap.

const (
	bucketShift  = 34
	behindBucket = 3
	positionMax  = 1<<31 - 1
	// lastDotCookie is that of "..". The dots' cookies are their positions.
	lastDotCookie = 2
)

func bucketOf(cookie uint64) uint64 {
	if cookie <= lastDotCookie {
		return 0
	}
	return max(cookie>>bucketShift, 1)
}

// bucketEnd is the highest cookie of a bucket.
func bucketEnd(bucket uint64) uint64 {
	if bucket == 0 {
		return lastDotCookie
	}
	return (bucket+1)<<bucketShift - 1
}

// place is a point in a listing: behind the entry with a cookie, which is the count-th of its bucket. count is 0 behind
// a bucket's last entry.
type place struct {
	cookie uint64
	count  uint64
}

// positions is what a handle remembers of the positions that it has given out.
type positions struct {
	// last is the newest one, and at its place.
	last uint64
	at   place
	// inside has those inside buckets. A listing of n entries leaves about n*n/2^30 of them.
	inside map[uint64]place
}

// pass returns the position and the place behind the entry with a cookie. next is the cookie of the entry that follows,
// 0 for none.
func (p *positions) pass(cookie, next uint64) (uint64, place) {
	bucket := bucketOf(cookie)
	switch {
	case bucket == 0:
		return cookie, place{cookie: cookie}
	case bucketOf(next) != bucket:
		return bucket<<2 | behindBucket, place{cookie: cookie}
	}
	before := uint64(0)
	if bucketOf(p.at.cookie) == bucket {
		before = p.at.count
	}
	if before >= behindBucket && cookie > positionMax {
		return cookie, place{cookie, before + 1}
	}
	return bucket<<2 | min(before, behindBucket-1), place{cookie, before + 1}
}

// note remembers a position that was given out.
func (p *positions) note(position uint64, at place) {
	p.last = position
	p.at = at
	if at.count == 0 {
		return
	}
	if p.inside == nil {
		p.inside = map[uint64]place{}
	}
	p.inside[position] = at
}

// Wide reports whether the handle is read with Read and not with ReadNarrow. The two number entries differently, so the
// first call decides for all.
func (d *Dir) Wide(decide func() bool) bool {
	d.width.Do(func() { d.wide = decide() })
	return d.wide
}

// ReadNarrow is Read with positions of 31 bits in place of cookies: position is 0, or what fn was given as the Cookie
// of an entry of this directory.
func (d *Dir) ReadNarrow(ctx context.Context, position uint64, plus bool, fn func(e *mdc.Dirent, whole bool) bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &d.positions
	if position != p.last {
		at, err := d.placeOf(ctx, position)
		if err != nil {
			return err
		}
		p.last = position
		p.at = at
	}
	for start, retry := p.at.cookie, true; retry; {
		retry = false
		err := d.readLocked(ctx, start, plus, func(e *mdc.Dirent, whole bool) bool {
			next, known := d.peek()
			if !known && !d.first {
				// An entry's position depends on its successor, so the last one of a page is fetched again with the
				// next page.
				d.pending = false
				retry = p.at.cookie == start
				return false
			}
			if !known {
				next = e.Cookie // It fills a page alone: a position inside the bucket is right for this handle in any case.
			}
			cookie := e.Cookie
			behind, at := p.pass(cookie, next)
			e.Cookie = behind
			taken := fn(e, whole)
			e.Cookie = cookie
			if taken {
				p.note(behind, at)
			}
			return taken
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// peek returns the cookie of the entry behind d.ent, 0 at the directory's end, and whether the page tells.
// Precondition: d.mu is held.
func (d *Dir) peek() (cookie uint64, known bool) {
	if len(d.next) == 0 {
		return 0, d.eof
	}
	if _, err := mdc.DecodeDirent(d.next, &d.ahead); err != nil {
		return 0, true // The listing fails when it gets there.
	}
	return d.ahead.Cookie, true
}

// placeOf finds the place of a position. Precondition: d.mu is held.
func (d *Dir) placeOf(ctx context.Context, position uint64) (place, error) {
	bucket, passed := position>>2, position&behindBucket+1
	if at, ok := d.positions.inside[position]; ok {
		return at, nil
	}
	switch {
	case position > positionMax:
		return place{position, behindBucket}, nil
	case bucket == 0:
		return place{cookie: min(position, lastDotCookie)}, nil
	case passed > behindBucket:
		return place{cookie: bucketEnd(bucket)}, nil
	}
	// Another handle has given it out, when more entries than passed were in the bucket. If there are no more now, some
	// are gone, and nobody knows which: then the listing repeats the bucket rather than leave an entry out.
	start := place{cookie: bucketEnd(bucket - 1)}
	at, count := start, uint64(0)
	err := d.readLocked(ctx, start.cookie, false, func(e *mdc.Dirent, _ bool) bool {
		if bucketOf(e.Cookie) != bucket {
			return false
		}
		if count++; count <= passed {
			at = place{e.Cookie, count}
		}
		return true
	})
	if count <= passed {
		at = start
	}
	return at, err
}
