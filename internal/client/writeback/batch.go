package writeback

import (
	"bytes"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// vanished returns the inodes that a batch creates and removes, and that none of its other changes needs.
func vanished(batch []*change) map[*inode]bool {
	if len(batch) < 2 || !slices.ContainsFunc(batch, func(c *change) bool { return c.kind == wire.ChangeUnlink }) {
		return nil
	}
	created, gone := map[*inode]bool{}, map[*inode]bool{}
	for _, c := range batch {
		switch {
		case c.logged || c.replaced != nil:
			delete(created, c.n)
		case c.kind == wire.ChangeCreate:
			created[c.n] = true
		case c.kind == wire.ChangeUnlink && created[c.n]:
			gone[c.n] = true
		}
	}
	for before := -1; before != len(gone); {
		before = len(gone)
		for _, c := range batch {
			if !gone[c.n] {
				delete(gone, c.dir)
				delete(gone, c.toDir)
			}
		}
	}
	return gone
}

// encoder makes requests of batches, and uses their memory again.
type encoder struct {
	request wirepb.BatchRequest
	changes []wirepb.Change
	origins []origin // of request.Callers
	gone    map[*inode]bool
	// firstCaller is the memory of request.Callers[0].
	firstCaller wirepb.Caller
}

func (e *encoder) encode(batch []*change) *wirepb.BatchRequest {
	q := &e.request
	q.Callers = q.Callers[:0]
	q.Layouts = q.Layouts[:0]
	q.Changes = q.Changes[:0]
	e.origins = e.origins[:0]
	e.gone = vanished(batch)
	if len(e.changes) < len(batch) {
		e.changes = make([]wirepb.Change, min(2*len(batch), wire.BatchChangesMax))
	}
	for i, c := range batch {
		m := &e.changes[i]
		*m = wirepb.Change{Kind: uint32(c.kind), Caller: e.caller(c), TimeNs: c.time.UnixNano(), Dir: e.number(c.dir), ToDir: e.number(c.toDir),
			Mode: c.mode, Flags: c.flags, Offset: c.offset, Unnamed: c.unnamed, Name: m.Name[:0]}
		q.Changes = append(q.Changes, m)
		if c.n == nil || e.gone[c.n] {
			m.Void = true
			m.VoidBytes = uint32(len(c.value))
			continue
		}
		m.Ino = e.number(c.n)
		m.Replaced = e.number(c.replaced)
		m.Name = append(m.Name, c.name...)
		m.ToName = []byte(c.toName)
		m.Value = c.value
		if !c.written.IsZero() {
			m.WrittenNs = c.written.UnixNano()
		}
		if c.layout != nil {
			if len(q.Layouts) == 0 || !bytes.Equal(c.layout, q.Layouts[len(q.Layouts)-1]) {
				q.Layouts = append(q.Layouts, c.layout)
			}
			m.Layout = uint32(len(q.Layouts) - 1)
		}
		if c.kind == wire.ChangeSetattr {
			m.Attr = &wirepb.Attr{}
			wire.PutAttr(m.Attr, &attr.Attr{Mode: c.mode, UID: c.uid, GID: c.gid, Atime: c.atime, Mtime: c.mtime})
		}
	}
	return q
}

// number is that of an inode which the MDT is to hear of, else 0.
func (e *encoder) number(n *inode) uint64 {
	if n == nil || e.gone[n] {
		return 0
	}
	return n.ino()
}

// caller returns the index of a change's caller.
func (e *encoder) caller(c *change) uint32 {
	q := &e.request
	for i, by := range slices.Backward(e.origins) {
		if by == c.by && bytes.Equal(q.Callers[i].Job, c.job) {
			return uint32(i)
		}
	}
	m := &e.firstCaller
	if len(q.Callers) > 0 {
		m = &wirepb.Caller{}
	}
	wire.PutCaller(m, &attr.Cred{UID: c.by.uid, GID: c.by.gid, Umask: c.by.umask, Caps: c.by.caps, Claims: c.by.claims})
	m.Job = c.job
	q.Callers = append(q.Callers, m)
	e.origins = append(e.origins, c.by)
	return uint32(len(q.Callers) - 1)
}

// forget lets go of the files' bytes.
func (e *encoder) forget() {
	for _, m := range e.request.Changes {
		m.Value = nil
	}
}
