package server

import (
	"cmp"
	"context"

	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/server/mdt"
)

// TrashTotals is the state of the trash.
type TrashTotals = mdt.TrashTotals

const (
	verbTrashTotals = "trash-totals"
	verbTrashList   = "trash-list"
	verbTrash       = "trash"
)

// trashPage asks for a page of the trash.
type trashPage struct {
	virtual.TrashRequest
	Count int
}

func (n *Node) handleTrash() {
	n.HandleAtLeader(verbTrashTotals, atMDS(n, func(m *mds, _ context.Context, _ struct{}) (TrashTotals, error) {
		return m.mdt.Trash().Totals(), nil
	}))
	n.HandleAtLeader(verbTrashList, atMDS(n, func(m *mds, ctx context.Context, q trashPage) (virtual.TrashResult, error) {
		return m.mdt.Trash().Newest(ctx, &q.TrashRequest, q.Count)
	}))
	n.HandleAtLeader(verbTrash, atMDS(n, func(m *mds, ctx context.Context, q virtual.TrashRequest) (virtual.TrashResult, error) {
		return m.mdt.Trash().Do(ctx, &q)
	}))
}

// TrashTotals returns the state of the trash. Like the other methods for the trash it works on any replica, acts as root, takes paths from the file
// system's root, and has the errors of AskLeader.
func (n *Node) TrashTotals(ctx context.Context) (t TrashTotals, err error) {
	err = n.AskLeader(ctx, verbTrashTotals, struct{}{}, &t)
	return t, err
}

// ListTrash returns up to count Entries at or below q.Path, newest first, and the Cursor of the next page. With q.Tops a removed tree is one entry.
func (n *Node) ListTrash(ctx context.Context, q virtual.TrashRequest, count int) (r virtual.TrashResult, err error) {
	err = n.AskLeader(ctx, verbTrashList, trashPage{q, count}, &r)
	return r, err
}

// RestoreTrash restores q.Path with its contents, to q.To if that is set. q.RemovedNs picks one of a path's entries. Errors: kind NotExist if the trash
// does not have it, Exist if its name is in use, CrossDevice for another project's directory. The result counts the contents that stay in the trash.
func (n *Node) RestoreTrash(ctx context.Context, q virtual.TrashRequest) (r virtual.TrashResult, err error) {
	var plan virtual.TrashResult
	q.Verb = virtual.TrashPlan
	if err := n.AskLeader(ctx, verbTrash, q, &plan); err != nil {
		return r, err
	}
	q.Verb, q.TrashSelection = virtual.TrashRestore, plan.Selection
	err = n.AskLeader(ctx, verbTrash, q, &r)
	r.Earlier, r.Incomplete = plan.Earlier, r.Incomplete || plan.Incomplete
	r.Temporary, r.Left = plan.Temporary, plan.Left
	return r, err
}

// EmptyTrash purges all at or below q.Path, or with q.RemovedNs that one entry and its contents. Done counts them.
func (n *Node) EmptyTrash(ctx context.Context, q virtual.TrashRequest) (r virtual.TrashResult, err error) {
	var now virtual.TrashResult // What users remove while a large trash is being emptied has to stay.
	if err := n.AskLeader(ctx, verbTrash, virtual.TrashRequest{Verb: virtual.TrashNow}, &now); err != nil {
		return r, err
	}
	q.Verb, q.UntilNs = virtual.TrashEmpty, cmp.Or(q.UntilNs, now.Selection.UntilNs)
	err = n.AskLeader(ctx, verbTrash, q, &r)
	return r, err
}
