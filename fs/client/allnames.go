package client

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/mdc"
)

// learnNames lists a directory, so that lookups of new names in it need no request. After an error, such as the caller's lack of read
// permission, those lookups go on to the MDT.
func (c *Client) learnNames(ctx context.Context, who *mdc.Caller, dir fid.FID) {
	buf := c.dirBuffers.Get().(*[dirBuffer]byte)
	request := c.meta.BeginLookup(dir)
	var names []string
	var entry mdc.Dirent
	for len(names) <= metacache.ListedNamesMax {
		page := mdc.Page{Cookie: entry.Cookie, Buf: buf[:]}
		err := c.mdts.Of(dir).MDC.Readdir(ctx, who, dir, &page)
		for rest := buf[:page.N]; err == nil && len(rest) > 0; {
			rest, err = mdc.DecodeDirent(rest, &entry)
			names = append(names, string(entry.Name))
		}
		if err == nil && page.EOF {
			c.meta.KeepNames(&request, dir, names)
		}
		if err != nil || page.EOF || page.N == 0 {
			break
		}
	}
	c.dirBuffers.Put(buf)
}
