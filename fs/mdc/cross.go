package mdc

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/placement"
)

// Router finds the MDC of an inode's MDT. It may wait for news of an MDT that has just joined.
type Router func(ctx context.Context, f fid.FID) (*MDC, error)

// SetRouter has the MDC pass changes of several MDTs on to MDT 0. Call it before the first change.
//
// The MDTs recall this client's locks for such a change, as if another client had made it. So its result needs to tell little: the
// transno is 0, and there is no lock, and no attribute but those of Entry.Attr.
func (m *MDC) SetRouter(r Router) { m.route = r }

// crosses reports whether a request that has failed with err is for MDT 0.
func (m *MDC) crosses(op wire.Op, err error) bool {
	return err != nil && m.route != nil && op.Modifies() && op != wire.OpOpen && status.Of(err) == status.Remote
}

// cross has MDT 0 carry a request out, and repeats it for as long as an MDT that it needs is away. It returns CrossReply.ino.
func (m *MDC) cross(ctx context.Context, op wire.Op, body rpc.Message) (fid.FID, error) {
	first, err := m.route(ctx, fid.Root)
	if err != nil {
		return fid.FID{}, err
	}
	q := &wirepb.CrossRequest{Op: uint32(op), Request: make([]byte, body.SizeVT())}
	if _, err := body.MarshalToSizedBufferVT(q.Request); err != nil {
		return fid.FID{}, err
	}
	for since := time.Now(); ; {
		var r wirepb.CrossReply
		sent := time.Now()
		refusal := first.imp.Do(ctx, &rpc.Request{Op: wire.OpCross, Body: q, Reply: &r})
		if status.Of(refusal) != status.Again {
			return fid.FromIno(r.Ino), refusal
		}
		since = since.Add(time.Since(sent)) // A request may wait long for a busy MDT, which is not away. Only the pauses count.
		if err := m.pause(ctx, since, "MDT", refusal); err != nil {
			return fid.FID{}, err
		}
	}
}

// crossEntry is cross for a request whose caller needs an inode's attributes. Those are fetched afterwards, when another client may
// have removed the inode already. A mkdir or a link has succeeded all the same, and gets what was known before.
func (m *MDC) crossEntry(ctx context.Context, op wire.Op, body rpc.Message, out *Entry) error {
	*out = Entry{}
	switch q := body.(type) {
	case *wirepb.CreateRequest:
		out.Attr = attr.Attr{Mode: q.Mode &^ q.Caller.Umask, UID: q.Caller.Uid, GID: q.Caller.Gid, Nlink: 2, SizeValid: true}
	case *wirepb.LinkRequest:
		if err := m.getattrAnywhere(ctx, fid.FID{Seq: fid.Seq(q.Seq), OID: q.Oid}, out); err != nil {
			return err
		}
		out.Attr.Nlink++
	}
	f, err := m.cross(ctx, op, body)
	if err != nil {
		return err
	}
	out.Attr.FID = f
	err = m.getattrAnywhere(ctx, f, out)
	if out.Attr.Mode != 0 {
		return nil
	}
	return err
}

func (m *MDC) getattrAnywhere(ctx context.Context, f fid.FID, out *Entry) error {
	other, err := m.route(ctx, f)
	if err != nil {
		return err
	}
	return other.Getattr(ctx, new(Caller), f, out)
}

// LookupChild follows a Lookup whose result was Remote. It goes to the MDT of that result's inode, and replaces it.
func (m *MDC) LookupChild(ctx context.Context, c *Caller, parent fid.FID, name string, out *Entry) error {
	return m.entry(ctx, wire.OpLookup, &wirepb.LookupRequest{
		Caller: caller(c), ParentSeq: uint64(parent.Seq), ParentOid: parent.OID, Name: []byte(name),
		Child: out.Attr.FID.Ino(), Want: m.want(out.Want),
	}, out)
}

// SetPlacement sets a directory's default for its subdirectories. Precondition: the MDT has wire.FeatureMDTs.
func (m *MDC) SetPlacement(ctx context.Context, c *Caller, dir fid.FID, p placement.Policy) error {
	q := &wirepb.LayoutRequest{Caller: caller(c), Seq: uint64(dir.Seq), Oid: dir.OID, Placement: p.Append(nil)}
	return m.entry(ctx, wire.OpSetLayout, q, new(Entry))
}
