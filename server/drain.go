package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/rebuild"
	"github.com/strakefs/strake/server/mdt"
	"github.com/strakefs/strake/server/mgs"
	"github.com/strakefs/strake/server/osp"
)

// leaving is what the node has done about OSTs that may leave, or have; by index. guarded by mds.applyMu
type leaving struct{ offered, forgotten map[uint32]bool }

const (
	// drainPage is how many FIDs one order lists.
	drainPage = 4096
	// partingTime bounds the wait for an OST that is being removed: it may be dead.
	partingTime = 3 * time.Second
)

// followOSTs gives each OST of a configuration its task, and has the MDT forget those that were removed: at each start again, since a
// crash may have come in between. Precondition: applyMu is held.
func (m *mds) followOSTs(c *wirepb.Config) {
	if m.mgs == nil {
		return
	}
	l := &m.leaving
	if l.offered == nil {
		l.offered, l.forgotten = map[uint32]bool{}, map[uint32]bool{}
	}
	for _, t := range c.Targets {
		if t.Kind == mgs.KindOST && !l.offered[t.Index] {
			l.offered[t.Index] = true
			d := drain{m: m, name: string(t.Name), index: t.Index, unfinished: new(atomic.Bool)}
			orders := m.n.registerTask(&m.life, "mgs.MGS.drain."+d.name, "The last order of lctl drain, undrain or del_ost about the OST.", d.parse)
			if m.journal.Running(rebuild.DrainKey(layout.OSTIndex(t.Index))) {
				orders.resume("move", "close", "open")
			}
		}
	}
	for _, index := range m.mgs.Removed() {
		if l.forgotten[index] {
			continue
		}
		err := errors.Join(m.objects.RemoveOST(m.ctx, layout.OSTIndex(index)), m.journal.Forget(layout.OSTIndex(index)), m.quota.Forget(index))
		if l.forgotten[index] = err == nil; err != nil && m.ctx.Err() == nil {
			m.n.log.Error("clearing up after an OST that was removed", "index", index, "err", err)
		}
	}
}

// drain is the server's part in taking one OST out. What the mover leaves is moved by lctl, through a mount.
type drain struct {
	m     *mds
	name  string
	index uint32
	// unfinished says that the mover has left files, so that a later count finds the end of the drain.
	unfinished *atomic.Bool
}

// CheckDrain returns the refusal that the drain of an OST, or its removal, would meet now. It changes nothing, and needs HasMDT.
// For a removal it reads all inodes.
func (n *Node) CheckDrain(ctx context.Context, ost uint32, remove bool) error {
	m := n.mds.Load()
	if m == nil || m.mgs == nil {
		return errNoMGS
	}
	if err := m.mgs.CheckClose(ost); err != nil || !remove {
		return err
	}
	return drain{m: m, name: osp.TargetName(n.o.Config.FSName, layout.OSTIndex(ost)), index: ost}.removable(ctx, func(string) {})
}

// noteFailure makes an event of an order that is refused or fails, since its request has been one.
func (d drain) noteFailure(title string, w work) work {
	return func(ctx context.Context, say func(string)) error {
		err := w(ctx, say)
		if err != nil && ctx.Err() == nil {
			d.m.n.o.Stats.Note(stats.Event{Kind: stats.EventChange, Subject: d.name, Title: title, Cause: err.Error()})
		}
		return err
	}
}

// parse reads an order: close and open (for new objects), count, list [FID to go on behind], move, unused, remove.
func (d drain) parse(order string) (work, error) {
	switch verb, arg, _ := strings.Cut(order, " "); {
	case order == "close":
		return d.noteFailure("was not drained", func(ctx context.Context, _ func(string)) error { return d.setOpen(ctx, false) }), nil
	case order == "open":
		return func(ctx context.Context, _ func(string)) error { return d.setOpen(ctx, true) }, nil
	case order == "count":
		return func(ctx context.Context, say func(string)) error {
			files, dirs, err := d.count(ctx, say)
			if err == nil && files+dirs == 0 && d.unfinished.Swap(false) {
				d.note("was drained of its files")
			}
			return err
		}, nil
	case order == "move":
		return d.noteFailure("was not drained", d.m.journaled(rebuild.DrainKey(layout.OSTIndex(d.index)), d.move)), nil
	case order == "unused":
		return d.preview, nil
	case order == "remove":
		return d.noteFailure("was not removed", d.remove), nil
	case verb == "list":
		if after, err := fid.Parse(arg); err == nil || arg == "" {
			return func(ctx context.Context, say func(string)) error { return d.list(ctx, after, say) }, nil
		}
	}
	return nil, status.Errorf(status.Invalid, "%q is no order: use lctl drain, undrain and del_ost", order)
}

func (d drain) setOpen(ctx context.Context, open bool) error {
	if err := d.m.mgs.SetActive(d.m.ctx, d.index, open); err != nil {
		return err
	}
	d.m.applyConfig(nil)
	if open {
		d.note("takes new objects again")
		return nil
	}
	d.note("takes no new objects")
	return d.m.objects.Quiet(ctx, layout.OSTIndex(d.index))
}

// move has the mover empty the OST. The files that it cannot move are no error: count and list find them.
func (d drain) move(ctx context.Context, say func(string)) error {
	index := layout.OSTIndex(d.index)
	if o := d.m.objects.OST(index); o != nil && o.Status().Active {
		if err := d.setOpen(ctx, false); err != nil {
			return err
		}
	}
	moved, err := d.m.healer.Drain(ctx, index, d.name)
	say(movedText(moved))
	if d.unfinished.Store(moved.Left > 0); err == nil && moved.Left > 0 {
		d.note(fmt.Sprintf("still has %d files that the servers could not move", moved.Left))
	} else if err == nil {
		d.note("was drained of its files")
	}
	return err
}

func (d drain) note(title string) {
	d.m.n.log.Info(d.name + ": " + title)
	d.m.n.o.Stats.Note(stats.Event{Kind: stats.EventChange, Subject: d.name, Title: title})
}

// users is allUsers without the trash. The mover moves that too; what it leaves cannot be reached through a mount, and goes with the OST.
func (d drain) users(ctx context.Context, after fid.FID, fn func(mdt.User) bool) error {
	return d.allUsers(ctx, after, func(u mdt.User) bool { return u.Trashed || fn(u) })
}

// purgeTrash moves what the trash has on the OST, and refuses an OST that something needs afterwards. Only from an
// OST that is deactivated does it purge what cannot be moved, and names that.
func (d drain) purgeTrash(ctx context.Context, say func(string)) error {
	for moved, purged := false, 0; ; moved = true {
		var trashed []fid.FID
		var other fid.FID
		err := d.allUsers(ctx, fid.FID{}, func(u mdt.User) bool {
			if trashed = append(trashed, u.FID); !u.Trashed {
				other = u.FID
			}
			return u.Trashed
		})
		if err != nil || len(trashed) == 0 {
			return err
		}
		if !other.IsZero() {
			return status.Errorf(status.NotEmpty, "%s is used by %v, which may be removed and still open: run lctl drain %[1]s first", d.name, other)
		}
		if !moved {
			if _, err := d.m.healer.Drain(ctx, layout.OSTIndex(d.index), d.name); err != nil {
				return err
			}
			continue
		}
		if o := d.m.objects.OST(layout.OSTIndex(d.index)); o != nil && !o.Deactivated() {
			return status.Errorf(status.NotEmpty, "%s is needed by %s, which cannot be moved: start the OST, make room elsewhere, "+
				"or run lctl deactivate -P %[1]s to have them purged", d.name, d.trashText(trashed))
		}
		names := d.trashText(trashed)
		if err := d.m.mdt.Trash().Purge(ctx, trashed); err != nil {
			return err
		}
		purged += len(trashed)
		say(fmt.Sprintf("files: 0\nfolders: 0\npurged: %d\ntrash: %s", purged, names))
		d.note(fmt.Sprintf("was needed by %d entries of the trash, which are purged", len(trashed)))
	}
}

// trashText counts entries of the trash, and names the first hundred.
func (d drain) trashText(trashed []fid.FID) string {
	const named = 100
	var names []string
	for _, f := range trashed[:min(len(trashed), named)] {
		path, _ := d.m.mdt.Trash().PathOf(f)
		names = append(names, cmp.Or(quoteIfOdd(path), f.String()))
	}
	if len(trashed) > named {
		names = append(names, "and others")
	}
	return fmt.Sprintf("%d entries of the trash (%s)", len(trashed), strings.Join(names, ", "))
}

// preview is removable, and also tells what the trash has on the OST.
func (d drain) preview(ctx context.Context, say func(string)) error {
	if err := d.removable(ctx, say); err != nil {
		return err
	}
	var trashed []fid.FID
	err := d.allUsers(ctx, fid.FID{}, func(u mdt.User) bool {
		trashed = append(trashed, u.FID)
		return true
	})
	if len(trashed) > 0 {
		say("files: 0\nfolders: 0\ntrash: " + d.trashText(trashed))
	}
	return err
}

// allUsers is mdt.UsersOf, when the MDT knows all its files.
func (d drain) allUsers(ctx context.Context, after fid.FID, fn func(mdt.User) bool) error {
	m := d.m
	if m.mdt.Target().Recovering() {
		return status.Errorf(status.Again, "%s is in recovery, and clients may bring files that it does not know yet: try again afterwards", m.name)
	}
	return m.mdt.UsersOf(ctx, layout.OSTIndex(d.index), after, fn)
}

func (d drain) count(ctx context.Context, say func(string)) (files, folders int, err error) {
	err = d.users(ctx, fid.FID{}, func(u mdt.User) bool {
		if u.Folder {
			folders++
		} else {
			files++
		}
		return true
	})
	say(fmt.Sprintf("files: %d\nfolders: %d", files, folders))
	return files, folders, err
}

func (d drain) list(ctx context.Context, after fid.FID, say func(string)) error {
	var page []string
	err := d.users(ctx, after, func(u mdt.User) bool {
		page = append(page, u.FID.String())
		return len(page) < drainPage
	})
	say("fids: " + strings.Join(page, " "))
	return err
}

// unused refuses an OST that something needs.
func (d drain) unused(ctx context.Context, say func(string)) error {
	files, folders, err := d.count(ctx, say)
	if err == nil && files+folders > 0 {
		return status.Errorf(status.NotEmpty, "%s is used by %d files and by the default layouts of %d folders: run lctl drain %[1]s first", d.name, files, folders)
	}
	return err
}

// removable is unused, and also refuses while the OST has kept objects or a restore is not settled.
func (d drain) removable(ctx context.Context, say func(string)) error {
	m := d.m
	if _, kept := m.objects.Restored(); kept {
		return status.Errorf(status.Busy, "%s may hold files that %s has not known since it was restored: see lctl restored --help", d.name, m.name)
	}
	if err := d.unused(ctx, say); err != nil {
		return err
	}
	index := layout.OSTIndex(d.index)
	if o := m.objects.OST(index); o != nil && o.Status().Up && !o.Surveyed() {
		return status.Errorf(status.Again, "%s has not yet told which objects it has: try again", d.name)
	}
	if err := m.healer.Reattach(ctx); err != nil {
		return err
	}
	if n := m.healer.Orphans().Objects[index]; n > 0 {
		return status.Errorf(status.NotEmpty, "%s has %d objects with data that no file lists: decide with lctl restored %s", d.name, n, m.name)
	}
	if o := m.objects.OST(index); o == nil || !o.Status().Up || o.Deactivated() {
		return nil
	}
	n, err := m.healer.CountOrphans(ctx, index)
	if n > 0 {
		return status.Errorf(status.NotEmpty, "%s has %d objects with data that no file lists: "+
			"run strake check --repair, which puts them into lost+found, and drain it again", d.name, n)
	}
	return err
}

// remove takes the OST out of the file system for good.
func (d drain) remove(ctx context.Context, say func(string)) error {
	m := d.m
	// Once so that a refusal changes nothing, and once more when no file can come any more.
	if err := d.removable(ctx, say); err != nil {
		return err
	}
	if err := d.setOpen(ctx, false); err != nil {
		return err
	}
	if err := d.purgeTrash(ctx, say); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, partingTime)
	defer cancel()
	if err := m.objects.CatchUp(limited); err != nil {
		d.m.n.log.Warn("objects of files that were moved or removed may stay in the data folder", "ost", d.name, "err", err)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := d.m.mgs.Remove(d.m.ctx, d.index); err != nil {
		return err
	}
	d.m.applyConfig(nil)
	d.note("was removed from the file system")
	return nil
}
