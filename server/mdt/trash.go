package mdt

import (
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/trash"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/quota"
)

// startTrash makes the trash, and registers its switch.
func (h *Handler) startTrash() {
	h.trash = trash.New(trash.Options{
		Ops: h.ops, Log: h.log, Format: h.format, InUse: h.opens.inUse,
		Recovering:   func() bool { return h.target.Recovering() },
		FlushClients: h.FlushClients, RecallDir: h.delegations.release, PauseLeases: h.delegations.exclusive.pause,
	})
	h.ops.Reclaimer = h.trash
	get := func() string {
		if h.trash.Enabled() {
			return "1"
		}
		return "0"
	}
	set := func(text string) error {
		on, err := rpc.ParseSwitch(text)
		if err == nil {
			h.trash.SetEnabled(on)
			h.delegations.termsChanged()
		}
		return err
	}
	h.registry.Param("mdt."+h.o.Name+".trash_enabled",
		"1: removed files go to the trash. 0: they are destroyed, and what the trash has stays until it is purged.", get, set)
}

// format is the highest on-disk format that may be stored.
func (h *Handler) format() uint64 {
	if h.o.Format == nil {
		return math.MaxUint64
	}
	return h.o.Format()
}

// removerOf takes from the wire who removes a name. m is nil from an older client.
func removerOf(caller *wirepb.Caller, m *wirepb.Remover) virtual.Remover {
	if m.GetRemoval() <= virtual.UnknownRemoval {
		return virtual.Remover{PID: caller.GetPid()}
	}
	program := m.Program[:min(len(m.Program), record.ProgramMax)]
	return virtual.Remover{Removal: m.Removal, PID: m.Pid, Program: string(program), Temporary: m.Temporary}
}

// putRemoved is putAttr for an inode that has lost a name. An open file that has gone to the trash is shown with a
// link: clients of all versions discard what they have buffered for a file whose last link they have removed, and would
// go on doing so after its restore.
func (q *request) putRemoved(m *wirepb.Attr, n *record.Inode) {
	q.putAttr(m, n)
	if q.h.trash.NoteInUse(n) {
		m.Nlink = 1
	}
}

// SeesTrashed implements mdd.TrashViewer: to a client, an inode in the trash is gone unless that client has it open.
// During recovery nobody knows yet.
func (g *guard) SeesTrashed(f fid.FID) bool {
	switch g.c.Header.Op {
	case wire.OpRepair, wire.OpFailCopy, wire.OpClose, wire.OpReportSizes:
		return true
	}
	if g.replay.on || g.h.target.Recovering() {
		return true
	}
	return g.xs != nil && (g.xs.holds(f) != 0 || g.xs.hasFolder(f))
}

// trash serves TRASH.
func (q *request) trash() error {
	m := &wirepb.TrashRequest{}
	top, err := q.decodeFor(m)
	if err != nil {
		return err
	}
	command := virtual.TrashRequest{
		Verb: virtual.TrashVerb(m.Verb), Path: m.Path, To: m.To, Cursor: m.Cursor, Tops: m.Tops,
		TrashSelection: virtual.TrashSelection{
			RemovedNs: m.RemovedNs, SinceNs: m.SinceNs, UntilNs: m.UntilNs, Removal: m.Removal,
		},
	}
	if command.Verb != virtual.TrashList && (q.x.ReadOnly || q.guard.frozen()) {
		return status.ReadOnly
	}
	q.cred.Uncheck() // The kernel has checked nothing about these inodes.
	q.op.Env.WillWait()
	r, err := q.h.trash.DoAs(q.ctx(), q.op.By, top, &command)
	if r.Done > 0 {
		noteTrashChange(q.h.registry, command.Verb, q.guard.author(q.cred.UID))
	}
	if err != nil {
		return err
	}
	for i := range r.Entries {
		e := &r.Entries[i]
		e.UID, _ = q.guard.policy.ToClient(nodemap.UID, e.UID)
		e.GID, _ = q.guard.policy.ToClient(nodemap.GID, e.GID)
	}
	result, err := json.Marshal(r)
	q.c.Reply = &wirepb.TrashReply{Result: result}
	return err
}

// noteTrashChange makes an event of a client's restore or purge. It has no path, since events can be read without a
// login. Repeats within a minute are left out, or one command with many paths would push all other changes out of the
// journal.
func noteTrashChange(r *stats.Registry, verb virtual.TrashVerb, by string) {
	title := "had entries purged"
	if verb == virtual.TrashRestore {
		title = "had entries restored"
	}
	repeats := func(e stats.Event) bool { return e.Title == title && e.By == by && time.Since(e.At) < time.Minute }
	if !slices.ContainsFunc(r.Events(0), repeats) {
		r.Note(stats.Event{Kind: stats.EventChange, Subject: "the trash", Title: title, By: by})
	}
}

// creditSpace tells df what the trash would give up on full disks.
func creditSpace(t *trash.Trash, r *wirepb.StatfsReply) {
	r.TrashBytes = uint64(max(t.Reclaimable(quota.ID{}).OSTBytes, 0))
}

// creditProject takes what the trash would give up at a project's limits out of the usage that df is told.
func creditProject(t *trash.Trash, project uint32, r *wirepb.StatfsReply) {
	u := t.Reclaimable(quota.ID{Kind: quota.Project, Num: project})
	r.ProjectBytesUsed -= min(r.ProjectBytesUsed, uint64(max(u.OSTBytes+u.MDTBytes, 0)))
	r.ProjectInodesUsed -= min(r.ProjectInodesUsed, uint64(max(u.Files, 0)))
}
