package client

import (
	"context"
	"strconv"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
)

// withData runs fn with the data of a file, which nobody needs to have open. Where somebody has, or has left something to be written back, it is
// that.
func (c *Client) withData(ctx context.Context, who *mdc.Caller, f fid.FID, fn func(*lov.File) error) error {
	e := c.entry()
	defer c.putEntry(e)
	if err := c.mdts.Of(f).MDC.Getattr(ctx, who, f, e); err != nil {
		return err
	}
	if !e.Attr.IsFile() {
		return status.Errorf(status.NotSupport, "client: %v is no file", f)
	}
	if in := c.find(f.Ino()); in != nil {
		defer c.put(in)
		file := in.data()
		if file != nil {
			return fn(file)
		}
	}
	file, err := c.openData(e)
	if err != nil {
		return err
	}
	defer file.Close()
	return fn(file)
}

// versions are the locks that the data version is read under.
var versions = map[string]ldlm.Mode{virtual.Version: ldlm.PR, virtual.VersionNow: ldlm.NL, virtual.VersionAlone: ldlm.PW}

// dataVersion appends a file's data version, as virtual.Version has it.
func (c *Client) dataVersion(ctx context.Context, who *mdc.Caller, f fid.FID, mode ldlm.Mode, dst []byte) ([]byte, error) {
	err := c.withData(ctx, who, f, func(file *lov.File) error {
		v, err := file.Version(ctx, mode)
		if mode == ldlm.PW && status.Of(err) == status.Access { // Locks for writing are for writers. The number is the same.
			v, err = file.Version(ctx, ldlm.PR)
		}
		if err == nil {
			dst = strconv.AppendUint(dst, v, 10)
		}
		return err
	})
	return dst, err
}

// advise tells the OSTs what virtual.Advise says.
func (c *Client) advise(ctx context.Context, who *mdc.Caller, f fid.FID, q *virtual.AdviceQuery) error {
	return c.withData(ctx, who, f, func(file *lov.File) error {
		return file.Advise(ctx, q.Drop, extent.Extent{Start: q.Start, End: q.End})
	})
}

// sizeOnMDT appends what the MDT has of a file's size, with nothing that this mount knows better.
func (c *Client) sizeOnMDT(ctx context.Context, who *mdc.Caller, f fid.FID, dst []byte) ([]byte, error) {
	e := c.entry()
	defer c.putEntry(e)
	if err := c.mdts.Of(f).MDC.Getattr(ctx, who, f, e); err != nil {
		return dst, err
	}
	a := &e.Attr
	return appendJSON(dst, virtual.SizeOnMDT{Size: a.Size, Blocks: a.Blocks, Sure: a.SizeValid || !a.IsFile()})
}
