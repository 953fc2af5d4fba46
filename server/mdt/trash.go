package mdt

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/units"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/quota"
)

// Trash keeps removed files until they are restored or purged. Unlinks and renames fill it. Restores and purges are the MDT's own changes: they recall
// the locks of the client that asks like any other's, and nobody replays them.
type Trash struct {
	h        *Handler
	enabled  atomic.Bool
	maxAge   atomic.Int64 // a time.Duration
	purgedNs atomic.Int64 // when something was last purged for room
	space    TrashSpace
	// extended says that the format has reached formatRemovers.
	extended atomic.Bool
	// open has the FIDs of the files that were in use when they were removed, and may still be.
	open *sync.Map // a pointer keeps Trash comparable

	notedQuotaNs, notedRoomNs atomic.Int64 // when an early purge was last an event
	// marksMu is held from reading a record.PurgeMark to publishing its change. It is taken after the locks of inodes.
	marksMu sync.Mutex

	restored, expired, reclaimed *stats.Counter
}

// trashAgeDefault outlasts a weekend and a holiday.
const trashAgeDefault = 7 * 24 * time.Hour

// Trash returns the MDT's trash.
func (h *Handler) Trash() *Trash { return &h.trash }

func (t *Trash) init(h *Handler) {
	t.h = h
	t.open = new(sync.Map)
	t.maxAge.Store(int64(trashAgeDefault))
	r, base := h.registry, "mdt."+h.o.Name+".trash_"
	r.Param(base+"enabled", "1: removed files go to the trash. 0: they are destroyed, and what the trash has stays until it is purged.", func() string {
		if t.enabled.Load() {
			return "1"
		}
		return "0"
	}, func(text string) error {
		on, err := rpc.ParseSwitch(text)
		if err == nil {
			t.enabled.Store(on)
			h.delegations.termsChanged()
		}
		return err
	})
	r.Param(base+"max_age", "Seconds after which an entry of the trash is purged; 0: only when its room is needed.",
		func() string { return strconv.FormatInt(t.maxAge.Load()/1e9, 10) }, t.setMaxAge)
	r.Func(base+"entries", "Names in the trash.", func() int64 { return t.Totals().Entries })
	r.Func(base+"bytes", "Space of the files in the trash, counting one copy of each.", func() int64 { return t.Totals().Bytes })
	t.restored = r.Counter(base+"restored", "Entries restored from the trash.")
	t.expired = r.Counter(base+"expired", "Entries of the trash purged for their age.")
	t.reclaimed = r.Counter(base+"reclaimed", "Entries of the trash purged early, because a disk was full or a quota limit reached.")
}

func (t *Trash) setMaxAge(text string) error {
	seconds, err := units.Seconds(text)
	if err != nil || seconds > math.MaxUint32 {
		return fmt.Errorf("mdt: trash_max_age is a number of seconds or a duration such as 7d, not %q", text)
	}
	t.maxAge.Store(int64(seconds) * 1e9)
	return nil
}

// TrashTotals is the state of the trash.
type TrashTotals struct {
	Enabled bool
	// MaxAge is 0 if nothing is purged for its age.
	MaxAge time.Duration
	// Entries and Bytes are too low while Counting, for a moment after a start.
	Entries, Bytes int64
	Counting       bool
}

// Totals waits for nothing.
func (t *Trash) Totals() TrashTotals {
	sum, whole := t.h.ns.Trash.Sum(quota.ID{})
	return TrashTotals{Enabled: t.enabled.Load(), MaxAge: time.Duration(t.maxAge.Load()), Entries: sum.Inodes, Bytes: sum.Bytes, Counting: !whole}
}

// formatRemovers is the on-disk format from which an entry names its remover.
const formatRemovers = 5

// receive has a transaction put what it removes into the trash. m is nil from an older client.
func (t *Trash) receive(by *mdd.Origin, caller *wirepb.Caller, m *wirepb.Remover) {
	if format := t.h.o.Format; !t.extended.Load() && (format == nil || format() >= formatRemovers) {
		t.extended.Store(true)
	}
	by.ToTrash = true
	by.ExtendedTrash = t.extended.Load()
	by.Remover = virtual.Remover{PID: caller.GetPid()}
	if m.GetRemoval() > virtual.UnknownRemoval {
		program := m.Program[:min(len(m.Program), record.ProgramMax)]
		by.Remover = virtual.Remover{Removal: m.Removal, PID: m.Pid, Program: string(program), Temporary: m.Temporary}
	}
}

// inUse reports whether a client has f open, or has yet to write it back.
func (t *Trash) inUse(f fid.FID) bool {
	_, written := t.h.opens.writers(f, nil)
	return written || t.h.opens.count(f) > 0
}

// keepWriting shows a link in the reply that has put an open file into the trash. Clients of all versions discard what they have buffered for a file
// whose last link they have removed, and would go on doing so after its restore.
func (t *Trash) keepWriting(m *wirepb.Attr, n *record.Inode) {
	if n.InTrash() && n.IsFile() && t.inUse(n.FID) {
		m.Nlink = 1
		t.open.Store(n.FID, nil)
	}
}

// SeesTrashed implements mdd.TrashViewer: to a client, an inode in the trash is gone unless that client has it open. During recovery nobody knows yet.
func (g *guard) SeesTrashed(f fid.FID) bool {
	switch g.c.Header.Op {
	case wire.OpRepair, wire.OpFailCopy, wire.OpClose, wire.OpReportSizes:
		return true
	}
	return g.replay.on || g.h.target.Recovering() || g.xs != nil && (g.xs.holds(f) != 0 || g.xs.hasFolder(f))
}

// serveTrash answers TRASH.
func serveTrash(o *request) error {
	m := &wirepb.TrashRequest{}
	top, err := o.decodeFor(m)
	if err != nil {
		return err
	}
	command := virtual.TrashRequest{Verb: virtual.TrashVerb(m.Verb), Path: m.Path, To: m.To, Cursor: m.Cursor, Tops: m.Tops,
		TrashSelection: virtual.TrashSelection{RemovedNs: m.RemovedNs, SinceNs: m.SinceNs, UntilNs: m.UntilNs, Removal: m.Removal}}
	if command.Verb != virtual.TrashList && (o.x.ReadOnly || o.guard.frozen()) {
		return status.ReadOnly
	}
	o.cred.Uncheck() // The kernel has checked nothing about these inodes.
	o.op.Begin()
	o.op.Env.WillWait()
	r, err := o.h.trash.viewOf(o.op.Txn.Origin, top).do(o.ctx(), &command)
	if r.Done > 0 {
		o.h.trash.note(command.Verb, o.guard.author(o.cred.UID))
	}
	if err != nil {
		return err
	}
	for i := range r.Entries {
		e := &r.Entries[i]
		e.UID, _ = o.guard.policy.ToClient(nodemap.UID, e.UID)
		e.GID, _ = o.guard.policy.ToClient(nodemap.GID, e.GID)
	}
	result, err := json.Marshal(r)
	o.c.Reply = &wirepb.TrashReply{Result: result}
	return err
}

// note makes an event of a client's restore or purge. It has no path, since events can be read without a login. Repeats within a minute
// are left out, or one command with many paths would push all other changes out of the journal.
func (t *Trash) note(verb virtual.TrashVerb, by string) {
	title := map[virtual.TrashVerb]string{virtual.TrashRestore: "had entries restored", virtual.TrashEmpty: "had entries purged"}[verb]
	repeats := func(e stats.Event) bool { return e.Title == title && e.By == by && time.Since(e.At) < time.Minute }
	if title != "" && !slices.ContainsFunc(t.h.registry.Events(0), repeats) {
		t.h.registry.Note(stats.Event{Kind: stats.EventChange, Subject: "the trash", Title: title, By: by})
	}
}

func (t *Trash) rootView() *trashView { return t.viewOf(mdd.Origin{Cred: &attr.Cred{}}, rootFID) }

// Do carries a request out as root, with paths from the file system's root. A change is on disk when it returns.
func (t *Trash) Do(ctx context.Context, q *virtual.TrashRequest) (virtual.TrashResult, error) {
	return t.rootView().do(ctx, q)
}

// Newest is Do of a list, but newest first and with pages of count entries, 1000 at most.
func (t *Trash) Newest(ctx context.Context, q *virtual.TrashRequest, count int) (virtual.TrashResult, error) {
	return t.rootView().newest(ctx, q, min(max(count, 1), 1000))
}
