package process

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/ui/dash"
)

// browse is what shows the dashboard files; nil on a process without an MDT.
func (p *Process) browse() func(context.Context, string, uint64, int) (*dash.File, error) {
	if !slices.ContainsFunc(p.cfg.Targets, func(t config.Target) bool { return t.Kind == config.MDT }) {
		return nil
	}
	return func(_ context.Context, path string, after uint64, limit int) (*dash.File, error) {
		n := p.node.Load()
		if n == nil || !n.HasMDT() {
			return nil, errors.New("the MDT is starting")
		}
		b, err := n.Browse(path, after, limit)
		if err != nil {
			return nil, err
		}
		return p.fileOf(b), nil
	}
}

func (p *Process) fileOf(b *server.Browsed) *dash.File {
	f := &dash.File{FID: b.FID.String(), Type: typeOf(b.Type()), Size: sizeOf(&b.Attr), UID: b.UID, GID: b.GID, Mode: b.Mode &^ attr.TypeMask,
		Modified: timeOf(b.Mtime), Symlink: b.Symlink, Next: b.Next}
	l := b.Layout
	if b.IsDir() {
		l = b.Default
	}
	if l != nil {
		for i := range l.Components {
			f.Components = append(f.Components, p.partOf(&l.Components[i]))
		}
	}
	for i := range b.Below {
		e := &b.Below[i]
		f.Entries = append(f.Entries, dash.FileEntry{Name: e.Name, Type: typeOf(uint32(e.Entry.Type) << 12), FID: e.Child.String(),
			Size: sizeOf(&e.Attr), Modified: timeOf(e.Attr.Mtime), SpaceBytes: e.Attr.Blocks * 512, Links: e.Attr.Nlink})
	}
	return f
}

func (p *Process) partOf(c *layout.Component) dash.FilePart {
	part := dash.FilePart{Start: c.Extent.Start, StripeSize: c.StripeSize, StripeCount: int(int32(c.StripeCount)), Pool: c.Pool,
		OnMDT: c.Pattern == layout.OnMDT, Mirrors: len(c.Mirrors)}
	if c.Extent.End != extent.EOF {
		part.End = c.Extent.End
	}
	object := func(s layout.Stripe) dash.FileObject {
		return dash.FileObject{Target: server.OSTName(p.cfg.FSName, uint32(s.OST)), Object: fmt.Sprint(s.Object)}
	}
	for _, s := range c.Stripes {
		part.Objects = append(part.Objects, object(s))
	}
	for _, o := range c.Copies {
		part.Copies = append(part.Copies, dash.FileCopy{FileObject: object(o.Stripe), Stripe: int(o.Index), Mirror: int(o.Mirror), State: o.State.String()})
	}
	return part
}

// typeOf says what the S_IFMT bits of a mode mean.
func typeOf(bits uint32) string {
	switch bits {
	case attr.TypeFile:
		return "file"
	case attr.TypeDir:
		return "folder"
	case attr.TypeLink:
		return "symlink"
	}
	return "other"
}

// sizeOf is a regular file's size where the MDT knows it.
func sizeOf(a *attr.Attr) *int64 {
	if a.Type() != attr.TypeFile || !a.SizeValid {
		return nil
	}
	n := int64(a.Size)
	return &n
}

func timeOf(t attr.Time) time.Time {
	if t == (attr.Time{}) {
		return time.Time{}
	}
	return time.Unix(t.Sec, int64(t.Nsec))
}
