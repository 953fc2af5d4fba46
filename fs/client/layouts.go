package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file keeps the layouts of files in use as the MDT has them. A file is told its layout under the LAYOUT lock of its inode, and told
// before that goes. While a file may ask for it, no lock of the MDT is pinned by who uses the file.

// Layout implements lov.Layouts. The objects for need are asked for until the client ends, whatever becomes of the call that needs them.
func (c *Client) Layout(ctx context.Context, f fid.FID, need extent.Extent, take func(*layout.Layout, bool) error) error {
	e := c.entry()
	defer c.putEntry(e)
	e.Want = ldlm.Layout // also where it is held: the answer's layout is right only under a lock that came with it
	var err error
	if need.Empty() {
		err = c.mdts.Of(f).MDC.Getattr(ctx, new(mdc.Caller), f, e)
	} else {
		ctx = c.ctx
		err = c.mdts.Of(f).MDC.LayoutIntent(ctx, new(mdc.Caller), f, need, e)
	}
	if err == nil && e.Bits&ldlm.Layout != 0 {
		c.meta.KeepLayout(f, e.Layout)
		return c.takeLayout(e, true, take)
	}
	if err != nil {
		return fmt.Errorf("client: layout of %v: %w", f, err)
	}
	// Somebody is changing it.
	g, err := c.mdts.Of(f).Locks.Acquire(ctx, &lockcache.Request{Res: ldlm.InodeRes(f), Mode: ldlm.PR, Bits: ldlm.Layout})
	sure := err == nil
	if sure {
		defer c.mdts.Of(f).Locks.Unpin(g.Handle)
	} else if status.Of(err) != status.NoMemory { // The MDT may have none for locks: then the layout is asked for again and again.
		return fmt.Errorf("client: lock on the layout of %v: %w", f, err)
	}
	e.Want = 0
	if err := c.mdts.Of(f).MDC.Getattr(ctx, new(mdc.Caller), f, e); err != nil {
		return fmt.Errorf("client: layout of %v: %w", f, err)
	}
	if sure {
		c.meta.KeepLayout(f, e.Layout)
	}
	return c.takeLayout(e, sure, take)
}

func (c *Client) takeLayout(e *mdc.Entry, sure bool, take func(*layout.Layout, bool) error) error {
	l := new(layout.Layout)
	if err := l.Decode(e.Layout); err != nil {
		return fmt.Errorf("client: layout of %v: %w", e.Attr.FID, err)
	}
	c.permit(e)
	return take(l, sure)
}

// relaid notes that this mount has changed a layout, but for having objects made. The file may be of another size now, which the kernel hears from nobody else.
func (c *Client) relaid(f fid.FID) {
	c.meta.Changed(f)
	c.shared(f.Ino())
	if k := c.kernel.Load(); k != nil {
		k.DropAttr(f, true)
	}
	c.meta.InvalidateLayout(f)
}

// data returns the file's data, or nil if it is not open yet.
func (in *inode) data() *lov.File {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.file
}

// dataLocked gives the inode its data, made from an answer if it has none.
// Precondition: in.io is held.
func (in *inode) dataLocked(e *mdc.Entry) (*lov.File, error) {
	file := in.data()
	if file != nil {
		return file, nil
	}
	file, err := in.c.openData(e)
	if err != nil {
		return nil, err
	}
	// Until the inode has the file, the lock that the layout lies under is pinned: who gives it back tells the file.
	pin, sure := in.c.pinLayout(e)
	file.Follow(in.c, sure)
	in.mu.Lock()
	in.file = file
	in.mu.Unlock()
	pin.Unpin()
	return file, nil
}

// pinLayout reports whether an answer's layout is right as long as the lock is held that came with it, or the one that it has
// pinned.
func (c *Client) pinLayout(e *mdc.Entry) (pin lmv.Pin, sure bool) {
	if e.Bits&ldlm.Layout != 0 {
		return pin, true
	}
	pin, held := c.mdts.Pin(e.Attr.FID, ldlm.Layout)
	return pin, held && c.meta.HasLayout(e.Attr.FID, e.Layout)
}

// unusedWait bounds how long a lock stays that goes because nobody has matched it for long: few goroutines give such locks back.
const unusedWait = time.Second

// relayout tells a file that others may change its layout once this returns.
func (c *Client) relayout(ctx context.Context, ino uint64, why lockcache.Why) {
	in := c.find(ino)
	if in == nil {
		return
	}
	defer c.put(in)
	in.mu.Lock()
	file, open, gone := in.file, in.handles > 0, in.gone
	in.mu.Unlock()
	blocking := why == lockcache.WhyBlocking
	if file == nil { // An open is under way, and checks the layout of its reply: see pinLayout.
		return
	}
	if why == lockcache.WhyEarly { // A hand-over: no call changes the file, and DOM covers its pages and what is dirty.
		file.Doubt()
		return
	}
	if why == lockcache.WhyUnused && !gone {
		ctx, cancel := context.WithTimeout(ctx, unusedWait)
		defer cancel()
		if in.renewLayout(ctx) {
			return
		}
	}
	if !blocking {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, unusedWait)
		defer cancel()
	}
	file.Expire(ctx, blocking || open)
}

// doubtLayout makes a file ask for its layout before it relies on it again. It does not wait.
func (in *inode) doubtLayout() {
	file := in.data()
	if file != nil {
		file.Doubt()
	}
}

// relaying runs change, which changes the layouts of files at the MDT, while no call of this mount relies on them and nothing of theirs is
// dirty: the locks of whoever changes a layout are not called back. change may go on when ctx has ended; it uses none of the caller's memory.
func (c *Client) relaying(ctx context.Context, files []fid.FID, change func(ctx context.Context) error) error {
	if len(files) == 0 {
		return change(ctx)
	}
	f, rest := files[0], files[1:]
	next := func(ctx context.Context) error {
		defer c.relaid(f)
		return c.relaying(ctx, rest, change)
	}
	in := c.find(f.Ino())
	if in == nil {
		return c.relayClosed(ctx, f, next)
	}
	defer c.put(in)
	file := in.data()
	if file == nil {
		return c.relayClosed(ctx, f, next)
	}
	return file.Change(ctx, func() error { return next(c.ctx) })
}

// relayClosed runs change for a file that nobody here uses. The kernel may have kept pages of it, and no read of them is under way.
func (c *Client) relayClosed(ctx context.Context, f fid.FID, change func(ctx context.Context) error) error {
	err := change(ctx)
	if k := c.kernel.Load(); k != nil {
		k.DropPages(f, 0, 0)
	}
	return err
}

// editLayout adds, deletes or flags components.
func (c *Client) editLayout(ctx context.Context, who *mdc.Caller, f fid.FID, m *wirepb.LayoutEditRequest) error {
	asks := *who
	asks.Groups = slices.Clone(who.Groups)
	return c.relaying(ctx, []fid.FID{f}, func(ctx context.Context) error {
		e := c.entry()
		defer c.putEntry(e)
		return c.mdts.Of(f).MDC.LayoutEdit(ctx, &asks, f, m, e)
	})
}

// Verbs of a LayoutEditRequest.
const (
	editAdd uint32 = 1 + iota
	editDelete
	editFlags
)

// parseEdit reads the value of an attribute that edits a layout; package virtual has the forms.
func parseEdit(name string, value []byte) (*wirepb.LayoutEditRequest, error) {
	bad := func(why error) error {
		return status.Errorf(status.Invalid, "client: %s cannot be %.100q: %v", name, value, why)
	}
	if name == virtual.LayoutAdd {
		var l layout.Layout
		if err := l.Decode(value); err != nil {
			return nil, err
		}
		if l.IsZero() {
			return nil, bad(errors.New("no component"))
		}
		return &wirepb.LayoutEditRequest{Verb: editAdd, Layout: bytes.Clone(value)}, nil
	}
	ids, flags, hasFlags := strings.Cut(string(value), ":")
	m := &wirepb.LayoutEditRequest{Verb: editDelete}
	for text := range strings.SplitSeq(ids, ",") {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, bad(err)
		}
		m.Ids = append(m.Ids, uint32(id))
	}
	if name == virtual.LayoutDelete {
		if hasFlags {
			return nil, bad(errors.New("flags"))
		}
		return m, nil
	}
	m.Verb = editFlags
	for text := range strings.SplitSeq(flags, ",") {
		to := &m.Set
		number, minus := strings.CutPrefix(text, "-")
		if minus {
			to = &m.Clear
		} else if number, hasFlags = strings.CutPrefix(text, "+"); !hasFlags {
			return nil, bad(errors.New("a flag without a sign"))
		}
		n, err := strconv.ParseUint(number, 0, 32)
		if err != nil {
			return nil, bad(err)
		}
		*to |= uint32(n)
	}
	if len(m.Ids) != 1 {
		return nil, bad(errors.New("it is about one component"))
	}
	return m, nil
}
