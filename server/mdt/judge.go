package mdt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// What a Repairer does besides on a target that runs: it takes the locks of what it changes and of what has to stay as it is judged,
// and judges by the records alone. So whoever asks for a repair, and however long ago he looked, only what is wrong is changed.

// errPassed says that there is nothing to mend: it was a passing state, or somebody has mended it.
const errPassed = status.NotExist

// ofNames reports whether judging the problem needs the inode's names. Of a folder's figures its entries tell more.
func (p *Problem) ofNames() bool {
	switch p.Kind {
	case ProblemLost, ProblemNlink, ProblemOrphan:
		return true
	}
	return false
}

// remember notes the records of the inodes whose names are about to be looked for.
func (r *Repairer) remember() error {
	e := env.New()
	for f, n := range r.names {
		v, err := r.dev.Get(e, r.o.h.tables.Inode, f.AppendKey(nil))
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return err
		}
		n.record = bytes.Clone(v)
		e.Reset()
	}
	return nil
}

// lock names the locks that mending a problem takes. Two folders are locked under the rename lock only, so that nobody else does it meanwhile.
func (r *Repairer) lock(p *Problem) {
	s := &r.o.locks
	switch p.Kind {
	case ProblemUsage, ProblemSequence:
		return
	case ProblemDangling, ProblemEntry, ProblemPlace, ProblemEntryType:
		s.folder(p.Folder, ldlm.EX)
		if p.FID.IsFile() && p.FID != rootFID {
			s.child(p.FID, ldlm.EX, takenName, r.isFolder(p.FID))
		}
		return
	case ProblemNoFolder, ProblemRoot, ProblemNames, ProblemCircle, ProblemLost:
		s.rename(ldlm.EX)
		for _, l := range r.linksOf(p.FID) {
			s.folder(l.Dir, ldlm.EX)
		}
		if !r.lost.IsZero() {
			s.folder(r.lost, ldlm.EX)
		}
	}
	if p.FID.IsFile() {
		r.lockInode(p.FID)
	}
}

func (r *Repairer) isFolder(f fid.FID) bool {
	return r.o.txn.Get(f, &r.o.step) == nil && r.o.step.IsDir()
}

// lockInode names all of an inode, and a folder's entries.
func (r *Repairer) lockInode(f fid.FID) {
	folder := r.isFolder(f) || f == rootFID
	if folder {
		r.o.locks.folder(f, ldlm.EX)
	}
	r.o.locks.child(f, ldlm.EX, ldlm.Full&^ldlm.DOM, folder)
}

// judge looks at a problem once more, and sets what is right. errPassed says that there is none.
func (r *Repairer) judge(p *Problem) error {
	if n := r.names[p.FID]; n != nil {
		v, err := r.dev.Get(r.o.e, r.o.h.tables.Inode, p.FID.AppendKey(nil))
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return err
		}
		if !bytes.Equal(v, n.record) {
			return errPassed // Its names may be others now: the next check sees it.
		}
	}
	switch p.Kind {
	case ProblemUsage, ProblemSequence, ProblemData:
		return nil
	case ProblemRecord:
		return r.judgeRecord(p)
	case ProblemDangling, ProblemEntry, ProblemPlace, ProblemEntryType:
		return r.judgeEntry(p)
	case ProblemNoFolder, ProblemRoot, ProblemNotFolder:
		return r.judgeNoFolder(p)
	case ProblemXattr:
		return r.judgeXattr(p)
	}
	err := r.o.txn.Get(p.FID, &r.o.child)
	if p.Kind == ProblemOrphan {
		return r.judgeOrphan(p, err)
	}
	if err != nil {
		return err
	}
	return r.judgeInode(p, &r.o.child)
}

func mustBe(wrong bool) error {
	if wrong {
		return nil
	}
	return errPassed
}

func (r *Repairer) judgeEntry(p *Problem) error {
	o := r.o
	d, err := r.entryOf(p)
	if err != nil {
		return err
	}
	switch p.Kind {
	case ProblemEntry:
		twin, _, err := o.txn.Lookup(p.Folder, d.Name)
		return mustBe(!validName(d.Name) || d.Child == rootFID || err == nil && twin.Cookie != d.Cookie)
	case ProblemPlace:
		if uint64(o.h.ns.Key.Hash(d.Name)) != d.Cookie/record.Ordinals {
			return nil
		}
		first := record.Dirent{}
		key := record.AppendDirentKey(o.e.Alloc(record.DirentKeySize)[:0], p.Folder, d.Cookie-d.Cookie%record.Ordinals)
		v, err := r.dev.Get(o.e, o.h.tables.Dirent, key)
		return mustBe(d.Cookie%record.Ordinals != 0 && (err != nil || first.Decode(key, v) != nil || !first.Run))
	}
	err = o.txn.Get(d.Child, &o.other)
	if p.Kind == ProblemDangling {
		return mustBe(errors.Is(err, status.Stale))
	}
	return mustBe(err == nil && d.Kind != o.other.Kind())
}

// entriesOf counts the entries of a folder and those that lead to folders, and tells their newest stamp.
// Precondition: the folder is locked.
func (r *Repairer) entriesOf(f fid.FID) (entries, subdirs uint64, newest store.Transno, err error) {
	prefix := f.AppendKey(nil)
	err = r.dev.Scan(env.New(), r.o.h.tables.Dirent, prefix, nil, func(k, v []byte) bool {
		if !bytes.HasPrefix(k, prefix) {
			return false
		}
		var d record.Dirent
		if d.Decode(k, v) != nil || len(d.Name) == 0 {
			return true
		}
		entries++
		if d.IsDir() {
			subdirs++
		}
		newest = max(newest, d.Stamp.Transno)
		return true
	})
	return entries, subdirs, newest, err
}

// judgeNoFolder judges entries whose folder is not there, or is none.
func (r *Repairer) judgeNoFolder(p *Problem) error {
	err := r.o.txn.Get(p.FID, &r.o.child)
	if err != nil && !errors.Is(err, status.Stale) {
		return err
	}
	there := err == nil
	if p.want, p.subdirs, _, err = r.entriesOf(p.FID); err != nil {
		return err
	}
	switch p.Kind {
	case ProblemRoot:
		return mustBe(!there && p.FID == rootFID)
	case ProblemNoFolder:
		return mustBe(!there && p.want > 0)
	}
	return mustBe(p.want > 0 && (!there && !p.FID.IsFile() || there && (!r.o.child.IsDir() || r.o.child.Nlink == 0)))
}

// judgeOrphan judges an orphan record; err is what reading its inode, into op.child, has met.
func (r *Repairer) judgeOrphan(p *Problem, err error) error {
	if err != nil && !errors.Is(err, status.Stale) {
		return err
	}
	has, bad := r.isOrphan(p.FID)
	if bad != nil {
		return bad
	}
	p.want = 0
	switch names := r.names[p.FID]; {
	case err != nil || names != nil && names.count > 0:
		return mustBe(has)
	case r.o.child.Nlink > 0:
		return errPassed // A link count, or an inode that has lost its name.
	}
	p.want = 1
	return mustBe(!has)
}

func (r *Repairer) isOrphan(f fid.FID) (bool, error) {
	_, err := r.dev.Get(r.o.e, r.o.h.tables.Orphan, f.AppendKey(nil))
	if errors.Is(err, store.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// judgeInode judges what an inode's record says.
func (r *Repairer) judgeInode(p *Problem, n *record.Inode) error {
	names := uint32(0)
	if found := r.names[p.FID]; found != nil {
		names = found.count
	}
	switch p.Kind {
	case ProblemLost:
		orphan, err := r.isOrphan(p.FID)
		if err != nil {
			return err
		}
		return mustBe(names == 0 && n.Nlink > 0 && !orphan && p.FID != rootFID)
	case ProblemNames:
		return mustBe(n.IsDir() && names > 1)
	case ProblemLinks:
		return mustBe(names > 0)
	case ProblemCircle:
		return r.judgeCircle(n)
	}
	entries, subdirs, newest, err := uint64(0), uint64(0), store.Transno(0), error(nil)
	if n.IsDir() {
		if entries, subdirs, newest, err = r.entriesOf(p.FID); err != nil {
			return err
		}
	}
	switch p.Kind {
	case ProblemNlink:
		p.want = uint64(names)
		if n.IsDir() && (names > 0 || p.FID == rootFID) {
			p.want = 2 + subdirs
		}
		if p.want == 0 {
			if orphan, err := r.isOrphan(p.FID); err != nil || !orphan {
				return cmp.Or(err, error(errPassed)) // It has lost its name.
			}
		}
		return mustBe(uint64(n.Nlink) != p.want)
	case ProblemEntries:
		p.want = entries
		return mustBe(n.IsDir() && n.Entries != entries)
	case ProblemStamp:
		return mustBe(newest > n.Content.Transno)
	}
	return fmt.Errorf("mdt: %w: a problem of kind %q", ErrNotRepaired, p.Kind)
}

// judgeCircle goes up from a folder, by parent links that the entries bear out.
func (r *Repairer) judgeCircle(n *record.Inode) error {
	o := r.o
	start := n.FID
	o.step = *n
	for range pathDepth {
		l, ok := o.step.Parent()
		if !ok {
			return fmt.Errorf("mdt: %w: the parent links of %v have to be mended first: repair again", ErrNotRepaired, o.step.FID)
		}
		if d, _, err := o.txn.Lookup(l.Dir, l.Name); err != nil || d.Child != o.step.FID {
			return fmt.Errorf("mdt: %w: the parent links of %v have to be mended first: repair again", ErrNotRepaired, o.step.FID)
		}
		switch l.Dir {
		case start:
			return nil
		case rootFID:
			return errPassed
		}
		if err := o.txn.Get(l.Dir, &o.step); err != nil {
			return err
		}
	}
	return errPassed
}

func (r *Repairer) judgeXattr(p *Problem) error {
	o := r.o
	f, name := p.FID, []byte(p.Name)
	if p.RecordKey != "" {
		name = []byte(p.RecordKey)[min(fid.KeySize, len(p.RecordKey)):]
	}
	err := o.txn.Get(f, &o.child)
	if err != nil && !errors.Is(err, status.Stale) {
		return err
	}
	listed := false
	if err == nil {
		x, err := o.child.Xattrs.Find(name)
		if err != nil && !errors.Is(err, status.NoData) {
			return err
		}
		listed = x.Large
	}
	_, err = r.dev.Get(o.e, o.h.tables.Xattr, o.txn.XattrKey(f, name))
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return err
	}
	there := err == nil
	if p.RecordKey != "" {
		return mustBe(there && !listed)
	}
	return mustBe(listed && !there)
}

// judgeRecord reads a record as the checker does.
func (r *Repairer) judgeRecord(p *Problem) error {
	v, err := r.dev.Get(r.o.e, p.Table, []byte(p.RecordKey))
	if errors.Is(err, store.ErrNotFound) {
		return errPassed
	}
	if err != nil {
		return err
	}
	t, k := &r.o.h.tables, []byte(p.RecordKey)
	c := NewChecker(CheckOptions{Tables: *t})
	switch p.Table {
	case t.Inode:
		_, err := DecodeInode(k, v)
		return mustBe(err != nil)
	case t.Dirent:
		_, err := DecodeEntry(k, v)
		return mustBe(err != nil)
	case t.Orphan:
		c.orphan(k, v)
	case t.Xattr:
		c.xattr(k, v)
	case t.Data:
		c.piece(k, v)
	case t.Sequence:
		c.sequence(k, v)
	case t.Usage:
		_, _, err := DecodeUsage(k, v)
		return mustBe(err != nil)
	default:
		return fmt.Errorf("mdt: %w: a record of another table", ErrNotRepaired)
	}
	for _, found := range c.found {
		if found.Kind == ProblemRecord {
			return nil
		}
	}
	return errPassed
}

// fixCounted mends what a target that runs has in memory too; ok is false for all other problems.
func (r *Repairer) fixCounted(ctx context.Context, p *Problem) (done string, ok bool, err error) {
	if p.Kind != ProblemUsage && p.Kind != ProblemSequence {
		return "", false, nil
	}
	if err := r.dev.Throttle(ctx, true); err != nil {
		return "", true, err
	}
	if p.Kind == ProblemSequence {
		if err := r.o.txn.Get(p.FID, &r.o.child); err != nil {
			return "", true, err
		}
		return "counted as used", true, r.o.h.recordSequences(p.FID)
	}
	drift, err := r.o.h.countUsage(true)
	if err == nil && len(drift) == 0 {
		err = errPassed
	}
	return "counted anew, with all others", true, err
}
