package mdt

import (
	"cmp"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// Verbs of a LayoutEditRequest.
const (
	verbAdd = 1 + iota
	verbDelete
	verbFlags
)

// layoutEdit adds components to a file, deletes some with the data in them, or changes their flags. A replay does it again: on the same layout it has the
// same result.
func (q *request) layoutEdit() error {
	m := &q.req.edit
	if err := q.decode(m); err != nil {
		return err
	}
	f, err := q.relayout(&relayout{m.Caller, m.Seq, m.Oid, m.Layout, m.Cancels, m.Want, m.Verb == verbDelete})
	if err != nil {
		return err
	}
	if err := q.lockLayout(f, m.Verb == verbDelete); err != nil {
		return err
	}
	n := &q.child
	if err := q.layouts.mayEdit(&q.cred, n, m.Gen); err != nil {
		return err
	}
	if err := q.op.BeginAfter(q.ctx(), n.Own); err != nil {
		return err
	}
	if err := q.layouts.edit(n, m); err != nil {
		return err
	}
	q.op.Txn.SetLayout(n, q.op.Txn.EncodeLayout(&q.layouts.tmpl))
	q.op.Txn.Touch(n)
	return q.commitLayout(n)
}

// mayEdit reads n's layout into p.tmpl and checks that it may be changed, and is the one that the client has seen, if it says which.
func (p *layoutPlan) mayEdit(who *attr.Cred, n *record.Inode, gen uint32) error {
	if !n.IsFile() {
		return status.Errorf(status.Invalid, "mdt: components of files can be changed, a folder's default is set as a whole")
	}
	if err := posix.MayChangeLayout(who, n.Posix()); err != nil {
		return err
	}
	if err := n.DecodeLayout(&p.tmpl); err != nil {
		return err
	}
	if gen != 0 && gen != p.tmpl.Gen {
		return status.Errorf(status.Busy, "mdt: the layout of %v has changed: its generation is %d, not %d", n.FID, p.tmpl.Gen, gen)
	}
	return p.beforeEdit(n)
}

// edit changes p.tmpl, the layout of n.
func (p *layoutPlan) edit(n *record.Inode, m *wirepb.LayoutEditRequest) error {
	l := &p.tmpl
	switch m.Verb {
	case verbAdd:
		p.inherit(p.mirrorsOfFile(n.Layout))
		return cmp.Or(p.mayGetMirrors(n.FID, p.wish.Mirrored()), l.Extend(&p.wish))
	case verbDelete:
		keep, err := l.Keep(m.Ids)
		if err != nil {
			return err
		}
		l.Change()
		p.deleteComponents(n, keep)
		return nil
	case verbFlags:
		return changeFlags(l, m)
	}
	return status.Errorf(status.Invalid, "mdt: a change of components of kind %d", m.Verb)
}

// deleteComponents takes all components from number keep on out of p.tmpl, the layout of n, and destroys their objects. If there are any, nobody knows how long
// the file is without them, so from then on its size is asked from the objects that are left: no report of a present writer is the whole truth.
func (p *layoutPlan) deleteComponents(n *record.Inode, keep int) {
	gone := layout.Layout{Components: p.tmpl.Components[keep:]}
	p.tmpl.Components = p.tmpl.Components[:keep]
	p.tmpl.Unsettled = p.tmpl.Unsettled && p.tmpl.HasCopies()
	if !gone.HasObjects() {
		return
	}
	p.txn.Retention.Strip(n)
	p.h.o.Objects.Destroy(p.txn.Tx, p.txn.Env, &gone)
	n.SizeValid = false
	p.h.opens.taint(n.FID)
}

// changeFlags sets and clears flags of the components named.
func changeFlags(l *layout.Layout, m *wirepb.LayoutEditRequest) error {
	if bad := layout.Flags(m.Set|m.Clear) &^ layout.FlagsOfUsers; bad != 0 {
		return status.Errorf(status.NotSupport, "mdt: component flags %#x cannot be changed", uint32(bad))
	}
	if len(m.Ids) == 0 {
		return status.Errorf(status.Invalid, "mdt: no component is named")
	}
	for _, id := range m.Ids {
		c := l.ByID(id)
		if c == nil {
			return status.Errorf(status.Invalid, "mdt: there is no component with id %d", id)
		}
		c.Flags = c.Flags&^layout.Flags(m.Clear) | layout.Flags(m.Set)
	}
	l.Change()
	return nil
}
