package client

import (
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/permit"
)

// refreshEvery is how often the capabilities of files in use are looked at: a small part of their usual lifetime.
const refreshEvery = 15 * time.Second

// permit gives the inode's data the capabilities of an answer.
func (in *inode) permit(e *mdc.Entry) {
	if len(e.Capabilities) == 0 {
		return
	}
	file := in.data()
	if file != nil {
		file.Permits().Take(e.Capabilities)
		in.c.refreshing.Do(func() { in.c.retire.aside(in.c.refreshLoop) })
	}
}

// permit is that for who has no inode at hand.
func (c *Client) permit(e *mdc.Entry) {
	if len(e.Capabilities) == 0 {
		return
	}
	if in := c.find(e.Attr.FID.Ino()); in != nil {
		in.permit(e)
		c.put(in)
	}
}

// permits returns the capabilities of a file, or nil if the mount has no data of it.
func (t *table) permits(f fid.FID) *permit.Ring {
	s := t.shard(f.Ino())
	s.mu.Lock()
	in := s.m[f.Ino()]
	s.mu.Unlock()
	if in == nil {
		return nil
	}
	if file := in.data(); file != nil {
		return file.Permits()
	}
	return nil
}

// refreshLoop renews capabilities ahead of need until the client ends, so that they last while an MDS is started again.
func (c *Client) refreshLoop() {
	for {
		select {
		case <-time.After(refreshEvery):
		case <-c.ctx.Done():
			return
		}
		c.inodes.each(func(in *inode) {
			in.mu.Lock()
			file, used := in.file, in.handles > 0 || in.writer.counted()
			in.mu.Unlock()
			if file != nil && used && c.ctx.Err() == nil {
				_ = file.Permits().Refresh(c.ctx) // Who needs one asks again, and hears why there is none.
			}
		})
	}
}
