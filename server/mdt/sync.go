package mdt

// sync answers when a file's newest change is on disk, whoever made it: its own stamp, which every change of its names moves
// too, its last size report, and for a directory the content stamp. It holds no worker while it waits.
func (q *request) sync() error {
	m := &q.req.sync
	if err := q.decode(m); err != nil {
		return err
	}
	n := q.h.dev.Last()
	if !m.All {
		f, err := q.fid(m.Seq, m.Oid)
		if err != nil {
			return err
		}
		if err := q.op.Txn.Get(f, &q.child); err != nil {
			return err
		}
		n = max(q.child.Own.Transno, q.child.Content.Transno, q.h.reports.Newest(f))
	}
	return q.h.target.ReplyAfterCommit(q.c, n)
}
