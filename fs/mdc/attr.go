package mdc

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Setting is what a setattr changes.
type Setting struct {
	// Valid names the attributes of Attr that are meant.
	Valid attr.Valid
	Attr  attr.Attr
	// Handle is the open it goes through, 0 for none.
	Handle uint64
}

// Setattr changes attributes.
func (m *MDC) Setattr(ctx context.Context, c *Caller, f fid.FID, s *Setting, out *Entry) error {
	q := wirepb.SetattrRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Caller = caller(c)
	q.Seq, q.Oid, q.Valid, q.Handle = uint64(f.Seq), f.OID, uint32(s.Valid), s.Handle
	q.Attr = wirepb.AttrFromVTPool()
	wire.PutAttr(q.Attr, &s.Attr)
	q.Want = m.want(out.Want)
	return m.withOST(ctx, func() error { return m.entry(ctx, wire.OpSetattr, q, out) })
}

// SetLayout sets a folder's default layout or the layout of a file that was never written. layout is encoded; empty
// removes a folder's default.
func (m *MDC) SetLayout(ctx context.Context, c *Caller, f fid.FID, layout []byte, out *Entry) error {
	q := wirepb.LayoutRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Caller = caller(c)
	q.Seq, q.Oid = uint64(f.Seq), f.OID
	q.Layout = append(q.Layout[:0], layout...)
	q.Want = m.want(out.Want)
	return m.withOST(ctx, func() error { return m.entry(ctx, wire.OpSetLayout, q, out) })
}

// LayoutIntent gives a file's components that overlap e their objects, so that e can be written. The answer has the layout after it; a file that has them
// already is not changed. It waits until no other client uses the old layout: who calls it must keep nobody from giving that up, so it holds no lock on objects, and does not count
// itself among the users. After an error of kind NoOST the caller lets others use the layout, calls AwaitOST and tries again.
func (m *MDC) LayoutIntent(ctx context.Context, c *Caller, f fid.FID, e extent.Extent, out *Entry) error {
	q := wirepb.LayoutIntentRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Caller = caller(c)
	q.Seq, q.Oid, q.Start, q.End = uint64(f.Seq), f.OID, e.Start, e.End
	q.Want = m.want(out.Want)
	return m.entry(ctx, wire.OpLayoutIntent, q, out)
}

// LayoutEdit changes a file's components: verb, layout, ids, flags and generation of q say how, the rest of q is filled in. It waits as LayoutIntent does.
func (m *MDC) LayoutEdit(ctx context.Context, c *Caller, f fid.FID, q *wirepb.LayoutEditRequest, out *Entry) error {
	q.Caller = caller(c)
	q.Seq, q.Oid = uint64(f.Seq), f.OID
	q.Want = m.want(out.Want)
	return m.entry(ctx, wire.OpLayoutEdit, q, out)
}

// Swap is two files whose objects are exchanged. With Check nothing is when the data version of the first one is not Version; the error is of kind Again then.
type Swap struct {
	A, B    fid.FID
	Check   bool
	Version uint64
}

// SwapLayouts exchanges the objects of two files. It waits as LayoutIntent does, for both. The answer is the first one's.
func (m *MDC) SwapLayouts(ctx context.Context, c *Caller, s *Swap, out *Entry) error {
	q := wirepb.SwapLayoutsRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Caller = caller(c)
	q.Seq, q.Oid, q.OtherSeq, q.OtherOid = uint64(s.A.Seq), s.A.OID, uint64(s.B.Seq), s.B.OID
	q.Check, q.Version = s.Check, s.Version
	q.Want = m.want(out.Want)
	return m.entry(ctx, wire.OpSwapLayouts, q, out)
}

// Xattr is what a call on extended attributes is about. Flags are those of setxattr(2).
type Xattr struct {
	Name  string
	Value []byte
	Flags uint32
}

func (m *MDC) xattr(ctx context.Context, c *Caller, op wire.Op, f fid.FID, x Xattr, dst []byte) ([]byte, error) {
	q := wirepb.XattrRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Caller = caller(c)
	q.Seq, q.Oid, q.Flags = uint64(f.Seq), f.OID, x.Flags
	q.Name = append(q.Name[:0], x.Name...)
	q.Value = append(q.Value[:0], x.Value...)
	p := wirepb.XattrReplyFromVTPool()
	defer p.ReturnToVTPool()
	if _, err := m.call(ctx, op, q, p, nil); err != nil {
		return dst, err
	}
	return append(dst, p.Value...), nil
}

// Getxattr appends an attribute's value to dst. NoData if there is none.
func (m *MDC) Getxattr(ctx context.Context, c *Caller, f fid.FID, name string, dst []byte) ([]byte, error) {
	return m.xattr(ctx, c, wire.OpGetxattr, f, Xattr{Name: name}, dst)
}

// Listxattr appends the names of an inode's attributes to dst, each ended by NUL.
func (m *MDC) Listxattr(ctx context.Context, c *Caller, f fid.FID, dst []byte) ([]byte, error) {
	return m.xattr(ctx, c, wire.OpListxattr, f, Xattr{}, dst)
}

// Setxattr sets an attribute.
func (m *MDC) Setxattr(ctx context.Context, c *Caller, f fid.FID, x Xattr) error {
	_, err := m.xattr(ctx, c, wire.OpSetxattr, f, x, nil)
	return err
}

// Removexattr removes an attribute. NoData if there is none.
func (m *MDC) Removexattr(ctx context.Context, c *Caller, f fid.FID, name string) error {
	_, err := m.xattr(ctx, c, wire.OpRemovexattr, f, Xattr{Name: name}, nil)
	return err
}

// Sync waits until the newest change of an inode, and of the entry it was opened by, is on the MDT's disk; all waits for
// everything answered so far.
func (m *MDC) Sync(ctx context.Context, f fid.FID, all bool) error {
	q := wirepb.SyncRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Seq, q.Oid, q.All = uint64(f.Seq), f.OID, all
	_, err := m.call(ctx, wire.OpSync, q, nil, nil)
	return err
}

// Statfs tells the MDT's space and inodes, and if f is a folder whose project has limits, these too. The zero FID asks for the space alone.
func (m *MDC) Statfs(ctx context.Context, f fid.FID, out *wirepb.StatfsReply) error {
	q := wirepb.StatfsRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Seq, q.Oid = uint64(f.Seq), f.OID
	_, err := m.call(ctx, wire.OpStatfs, q, out, nil)
	return err
}

// StatfsWith is Statfs for a request that may also ask for the OSTs. An MDT without wire.FeatureOSTSpace ignores that part.
func (m *MDC) StatfsWith(ctx context.Context, q *wirepb.StatfsRequest, out *wirepb.StatfsReply) error {
	_, err := m.call(ctx, wire.OpStatfs, q, out, nil)
	return err
}

// Damaged asks the MDT for a page of the files that it knows to be damaged.
func (m *MDC) Damaged(ctx context.Context, q *wirepb.DamagedRequest, out *wirepb.DamagedReply) error {
	_, err := m.call(ctx, wire.OpDamaged, q, out, nil)
	return err
}

// Paths gives the names of an inode from the file system's root, all of them or the one with number link if it is not
// negative.
func (m *MDC) Paths(ctx context.Context, c *Caller, f fid.FID, link int) ([]string, error) {
	q := wirepb.PathRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Caller = caller(c)
	q.Seq, q.Oid = uint64(f.Seq), f.OID
	var p wirepb.PathReply
	if _, err := m.call(ctx, wire.OpPath, q, &p, nil); err != nil {
		return nil, err
	}
	var out []string
	for i, b := range p.Paths {
		if link < 0 || link == i {
			out = append(out, string(b))
		}
	}
	return out, nil
}

// Link is one name of an inode.
type Link struct {
	Parent fid.FID
	Name   string
}

// Parents lists the names of an inode with their folders.
func (m *MDC) Parents(ctx context.Context, c *Caller, f fid.FID) ([]Link, error) {
	q := wirepb.PathRequestFromVTPool()
	defer q.ReturnToVTPool()
	q.Caller = caller(c)
	q.Seq, q.Oid = uint64(f.Seq), f.OID
	var p wirepb.ParentsReply
	if _, err := m.call(ctx, wire.OpParents, q, &p, nil); err != nil {
		return nil, err
	}
	out := make([]Link, 0, len(p.Links))
	for _, l := range p.Links {
		f, err := wire.FID(l.Seq, l.Oid)
		if err != nil {
			return nil, err
		}
		out = append(out, Link{Parent: f, Name: string(l.Name)})
	}
	return out, nil
}
