package client

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
)

// project appends the project of an inode.
func (c *Client) project(ctx context.Context, who *mdc.Caller, f fid.FID, dst []byte) ([]byte, error) {
	e := c.entry()
	defer c.putEntry(e)
	if err := c.mdts.Of(f).MDC.Getattr(ctx, who, f, e); err != nil {
		return dst, err
	}
	return appendJSON(dst, virtual.ProjectInfo{ID: e.Attr.ProjID, Inherit: e.Attr.Flags&attr.FlagProjInh != 0})
}

// setProject changes the project of a file or folder, and whether a folder hands it on, in one request. An empty value clears both.
func (c *Client) setProject(ctx context.Context, who *mdc.Caller, f fid.FID, value []byte) error {
	want := virtual.ProjectSetting{ID: new(uint32), Inherit: new(bool)}
	if len(value) > 0 {
		want = virtual.ProjectSetting{}
		if err := decodeStrictly(value, &want); err != nil {
			return err
		}
	}
	e := c.entry()
	defer c.putEntry(e)
	if err := c.mdts.Of(f).MDC.Getattr(ctx, who, f, e); err != nil {
		return err
	}
	a := &e.Attr
	var set Setting
	if want.ID != nil {
		if *want.ID > virtual.IDMax {
			return status.Errorf(status.Invalid, "client: project id %d", *want.ID)
		}
		set.Valid, set.Attr.ProjID = attr.ValidProjID, *want.ID
	}
	if want.Inherit != nil && *want.Inherit != (a.Flags&attr.FlagProjInh != 0) {
		set.Valid |= attr.ValidFlags
		set.Attr.Flags = a.Flags ^ attr.FlagProjInh
	}
	switch {
	case !a.IsFile() && !a.IsDir():
		return status.Errorf(status.NotSupport, "client: %v is no file or folder: it has no project of its own", f)
	case set.Attr.Flags&attr.FlagProjInh != 0 && !a.IsDir():
		return status.Errorf(status.NotSupport, "client: %v is no folder: nothing can inherit its project", f)
	case set.Valid == 0:
		return nil
	}
	return c.Setattr(ctx, who, f, &set, new(attr.Attr))
}
