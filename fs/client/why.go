package client

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/kernelcache"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
)

// bypassNames are the reasons as virtual.Why states them.
var bypassNames = [kernelcache.BypassReasons]virtual.Bypass{
	kernelcache.BypassDirect:    virtual.BypassDirect,
	kernelcache.BypassAppend:    virtual.BypassAppend,
	kernelcache.BypassGrowing:   virtual.BypassGrowing,
	kernelcache.BypassWriters:   virtual.BypassWriters,
	kernelcache.BypassUnseen:    virtual.BypassUnseen,
	kernelcache.BypassStream:    virtual.BypassStream,
	kernelcache.BypassInherited: virtual.BypassInherited,
}

// why serves virtual.Why.
func (c *Client) why(ctx context.Context, who *mdc.Caller, f fid.FID, dst []byte) ([]byte, error) {
	writers, err := c.mdts.Of(f).MDC.Writers(ctx, who, f)
	if err != nil {
		return dst, err
	}
	var a attr.Attr
	if err := c.Getattr(ctx, who, f, &a); err != nil { // It gets the locks that a stat(2) can have now.
		return dst, err
	}
	v := virtual.Caching{
		Directory: a.IsDir(), ReadAhead: c.ReadAheadPerFile(), Uncached: map[virtual.Bypass]int{},
		AbsentNames: c.meta.AbsentNames(f),
		Writers:     []virtual.Writer{}, WriterCount: writers.Count,
	}
	var cached attr.Attr
	v.Attributes = c.meta.Peek(f, &cached)
	v.WritersUnknown = a.IsFile() && writers.Most == wire.WritersUnknown && !v.Attributes
	for _, w := range writers.Some {
		v.Writers = append(v.Writers, virtual.Writer{
			Client: string(w.Client), Active: wire.WritersOf(w.State) == wire.WritersActive,
		})
	}
	if in := c.find(f.Ino()); in != nil {
		in.describeHandles(&v)
		c.put(in)
	}
	return appendJSON(dst, &v)
}

func (in *inode) describeHandles(v *virtual.Caching) {
	in.mu.Lock()
	defer in.mu.Unlock()
	v.Handles = in.handles
	v.ExclusivePages = in.joins.needWriteLocks()
	v.AroundFaults = in.aroundFaults.Load()
	for reason, count := range in.uncached {
		if count > 0 {
			v.Uncached[bypassNames[reason]] = int(count)
		}
	}
}
