package mdt

import (
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdop"
)

// link gives an inode one more name.
func (q *request) link() error {
	m := &q.req.link
	f, err := q.decodeFor(m)
	if err != nil {
		return err
	}
	parent, err := q.fid(m.ParentSeq, m.ParentOid)
	if err != nil {
		return err
	}
	if err := wire.Name(m.Name); err != nil {
		return err
	}
	if err := q.admit(m.Cancels, mdop.Normal); err != nil {
		return err
	}
	l := &q.change.link
	*l = mdop.Link{FID: f, Parent: parent, Name: m.Name}
	if err := q.op.PrepareLink(q.ctx(), l); err != nil {
		return err
	}
	if err := q.op.ApplyLink(l); err != nil {
		return err
	}
	return q.commitEntry(q.entryReply(&l.Inode), &l.Dir)
}
