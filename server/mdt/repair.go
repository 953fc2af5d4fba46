package mdt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// lostFound is the folder in the root that takes what has lost its name.
const lostFound = "lost+found"

// ErrNotRepaired says that a problem is left as it is; the error's text says why.
var ErrNotRepaired = errors.New("not repaired")

// Repairer mends the records of a target. Each problem is one transaction, built on what the records say then, so that a problem that is
// gone is no harm. What a repair brings to light the next check finds. One of a target that runs (mend.go) takes the locks that the target's own
// operations take, and judges each problem once more under them.
type Repairer struct {
	dev store.Device
	o   *op
	// live says that the target runs.
	live  bool
	names map[fid.FID]*named // of those whose names matter
	// objects is what files list, as far as problems ask for it; of a target that runs.
	objects listing
	lost    fid.FID // lost+found, zero while nobody has looked
	seq     fid.Seq // for new inodes, 0 while none is taken
	oid     uint32
}

// named is what a scan of all entries has found of an inode.
type named struct {
	links []record.Link // as many as its record holds
	count uint32        // of its names
	// record is the inode's before the scan, on a target that runs: while it is the same, so are the names.
	record []byte
}

// NewRepairer makes one for the device of a target that does not run. key is that of the hash of names, 16 bytes.
func NewRepairer(dev store.Device, tables Tables, key []byte) (*Repairer, error) {
	ns, err := mdd.New(dev, mdd.Tables(tables), key, publisher(dev))
	if err != nil {
		return nil, fmt.Errorf("mdt: %w", err)
	}
	h := &Handler{dev: dev, tables: tables, ns: ns, o: Options{Clock: time.Now}}
	h.registerStats()
	return &Repairer{dev: dev, o: h.begin(env.New(), nil, nil)}, nil
}

// transaction runs fn in a transaction of its own. On a target that runs name has named the locks that it needs.
func (r *Repairer) transaction(ctx context.Context, name func(s *lockSet), fn func() error) error {
	o := r.o
	o.e.Reset()
	o.now = attr.TimeOf(o.h.o.Clock())
	if err := r.dev.Throttle(ctx, true); err != nil {
		return fmt.Errorf("mdt: repair: %w", err)
	}
	if r.live {
		o.locks.reset()
		name(&o.locks)
		if err := o.lockAll(); err != nil {
			return err
		}
		defer o.end()
	}
	o.beginTx()
	err := fn()
	if err == nil && !o.txn.Tx.Empty() {
		var n store.Transno
		if n, err = target.Publish(r.dev, o.txn.Tx); err != nil {
			err = fmt.Errorf("mdt: repair: %w", err)
		} else {
			o.txn.Published()
			o.noteRemoved(n)
		}
	}
	o.finish(err)
	return err
}

// Prepare finds out what the problems need to know: the names of the inodes whose links are to be made anew.
func (r *Repairer) Prepare(problems []*Problem) error {
	r.names = map[fid.FID]*named{}
	for _, p := range problems {
		if !p.FID.IsZero() && (p.byNames() || r.live && p.ofNames()) {
			r.names[p.FID] = &named{}
		}
	}
	if len(r.names) == 0 {
		return nil
	}
	if r.live {
		if err := r.remember(); err != nil {
			return err
		}
	}
	return target.DeviceRecords{KV: r.dev}.Scan(context.Background(), r.o.h.tables.Dirent, nil, func(k, v []byte) bool {
		var d record.Dirent
		if d.Decode(k, v) != nil || len(d.Name) == 0 {
			return true
		}
		n := r.names[d.Child]
		if folder, err := fid.FromKey(k); n != nil && err == nil {
			if n.count++; len(n.links)*record.LinkSizeMax < record.LinksMax {
				n.links = append(n.links, record.Link{Dir: folder, Name: bytes.Clone(d.Name)})
			}
		}
		return true
	})
}

// byNames reports whether mending the problem needs the inode's names.
func (p *Problem) byNames() bool {
	switch p.Kind {
	case ProblemLinks, ProblemNames, ProblemNoFolder, ProblemCircle, ProblemRecord:
		return true
	}
	return false
}

// linksOf are the names of an inode that Prepare has found.
func (r *Repairer) linksOf(f fid.FID) []record.Link {
	if n := r.names[f]; n != nil {
		return n.links
	}
	return nil
}

// Fix mends one problem and says what it did. The error wraps ErrNotRepaired for what it leaves alone; another one is the
// device's.
// Precondition: Prepare had the problem.
func (r *Repairer) Fix(ctx context.Context, p *Problem) (done string, err error) {
	counted := false
	if r.live {
		done, counted, err = r.fixCounted(ctx, p)
	}
	if !counted {
		done, err = r.fixRecords(ctx, p)
	}
	if errors.Is(err, status.Stale) || errors.Is(err, status.NotExist) {
		return "gone meanwhile", nil
	}
	return done, err
}

func (r *Repairer) fixRecords(ctx context.Context, p *Problem) (done string, err error) {
	if p.Kind == ProblemLost || p.Kind == ProblemCircle {
		if r.live {
			if err := r.judge(p); err != nil {
				return "", err
			}
		}
		if err := r.makeLost(ctx); err != nil {
			return "", err
		}
	}
	err = r.transaction(ctx, func(*lockSet) { r.lock(p) }, func() (err error) {
		if r.live {
			if err := r.judge(p); err != nil {
				return err
			}
		}
		done, err = r.fix(p)
		return err
	})
	return done, err
}

func (r *Repairer) fix(p *Problem) (string, error) {
	switch p.Kind {
	case ProblemRecord:
		return r.fixRecord(p)
	case ProblemDangling, ProblemEntry:
		return "entry removed", r.dropEntry(p)
	case ProblemPlace:
		return "entry moved", r.moveEntry(p)
	case ProblemEntryType:
		return "type set", r.retype(p)
	case ProblemNoFolder, ProblemRoot:
		return r.makeFolder(p)
	case ProblemNotFolder:
		return r.dropEntries(p.FID)
	case ProblemLost:
		return r.reconnect(p.FID)
	case ProblemCircle:
		return r.cut(p.FID)
	case ProblemNames:
		return "names but one removed", r.oneName(p.FID)
	case ProblemXattr:
		return r.fixXattr(p)
	case ProblemData:
		return r.fixData(p.FID)
	case ProblemOrphan:
		return r.fixOrphan(p)
	case ProblemSequence:
		return "counted as used", r.fixSequence(p)
	case ProblemUsage:
		return r.fixUsage(p), nil
	case ProblemNlink, ProblemEntries, ProblemLinks, ProblemStamp:
		return r.fixInode(p)
	}
	return "", fmt.Errorf("mdt: %w: a problem of kind %q", ErrNotRepaired, p.Kind)
}

// fixRecord keeps what can be read of an inode, and removes any other record.
func (r *Repairer) fixRecord(p *Problem) (string, error) {
	o := r.o
	v, err := r.dev.Get(o.e, p.Table, []byte(p.RecordKey))
	if errors.Is(err, store.ErrNotFound) {
		return "gone meanwhile", nil
	}
	if err != nil {
		return "", err
	}
	if record.IsNewer(v) && (p.Table == o.h.tables.Inode || p.Table == o.h.tables.Dirent) {
		return "", fmt.Errorf("%w: %w", ErrNotRepaired, errNewer)
	}
	if p.Table == o.h.tables.Inode && !p.FID.IsZero() && record.Salvage(p.FID, v, &o.child) {
		o.txn.Put(&o.child)
		return "kept what can be read", nil
	}
	o.txn.Tx.Delete(p.Table, []byte(p.RecordKey))
	return "record removed", nil
}

// entryOf reads the entry that a problem is about.
func (r *Repairer) entryOf(p *Problem) (record.Dirent, error) {
	var d record.Dirent
	key := record.AppendDirentKey(r.o.e.Alloc(record.DirentKeySize)[:0], p.Folder, p.Cookie)
	v, err := r.dev.Get(r.o.e, r.o.h.tables.Dirent, key)
	if errors.Is(err, store.ErrNotFound) {
		return d, status.NotExist
	}
	if err != nil {
		return d, err
	}
	if err := d.Decode(key, v); err != nil {
		return d, err
	}
	if string(d.Name) != p.Name || d.Child != p.FID {
		return d, status.NotExist
	}
	return d, nil
}

// dropEntry removes an entry and counts it out.
func (r *Repairer) dropEntry(p *Problem) error {
	d, err := r.entryOf(p)
	if err != nil {
		return err
	}
	return r.remove(p.Folder, &d)
}

func (r *Repairer) remove(folder fid.FID, d *record.Dirent) error {
	o := r.o
	named, isDir := len(d.Name) > 0, d.IsDir()
	if err := o.txn.Get(d.Child, &o.other); err == nil {
		isDir = o.other.IsDir()
	}
	o.txn.RemoveEntry(folder, d)
	if err := o.txn.Get(folder, &o.folder); err != nil || !named || !o.folder.IsDir() {
		return nil //nolint:nilerr // Without a folder there is nothing to count out of.
	}
	nlink := int32(0)
	if isDir {
		nlink = -1
	}
	o.txn.UpdateDir(&o.folder, nlink, -1)
	return nil
}

// moveEntry puts an entry where a lookup finds it.
func (r *Repairer) moveEntry(p *Problem) error {
	d, err := r.entryOf(p)
	if err != nil {
		return err
	}
	o := r.o
	if h := o.h.ns.Key.Hash(d.Name); uint64(h) == d.Cookie/record.Ordinals {
		// Only ordinal 0 of its run has to be told.
		first := record.Dirent{Cookie: h.Cookie(0)}
		key := record.AppendDirentKey(o.e.Alloc(record.DirentKeySize)[:0], p.Folder, first.Cookie)
		if v, err := r.dev.Get(o.e, o.h.tables.Dirent, key); err == nil {
			if err := first.Decode(key, v); err != nil {
				return err
			}
		}
		first.Run = true
		o.txn.PutEntryAsIs(p.Folder, &first)
		return nil
	}
	_, slot, err := o.txn.Lookup(p.Folder, d.Name)
	if err == nil {
		return r.remove(p.Folder, &d) // The name is there already.
	}
	if !errors.Is(err, status.NotExist) {
		return err
	}
	o.txn.RemoveEntry(p.Folder, &d)
	return o.txn.InsertEntry(p.Folder, d, &slot)
}

func (r *Repairer) retype(p *Problem) error {
	d, err := r.entryOf(p)
	if err != nil {
		return err
	}
	o := r.o
	if err := o.txn.Get(d.Child, &o.child); err != nil {
		return err
	}
	d.Kind = o.child.Kind()
	o.txn.PutEntryAsIs(p.Folder, &d)
	return nil
}

// dropEntries removes the entries of what is no folder; the inodes that they led to are lost then.
func (r *Repairer) dropEntries(f fid.FID) (string, error) {
	n := 0
	err := r.dev.Scan(env.New(), r.o.h.tables.Dirent, f.AppendKey(nil), nil, func(k, _ []byte) bool {
		if !bytes.HasPrefix(k, f.AppendKey(nil)) {
			return false
		}
		r.o.txn.Tx.Delete(r.o.h.tables.Dirent, bytes.Clone(k))
		n++
		return n < 10_000 // A next round takes the rest.
	})
	return fmt.Sprintf("%d entries removed", n), err
}

// fixXattr removes what is on one side only.
func (r *Repairer) fixXattr(p *Problem) (string, error) {
	o := r.o
	if p.RecordKey != "" {
		o.txn.Tx.Delete(p.Table, []byte(p.RecordKey))
		return "value removed", nil
	}
	if err := o.txn.Get(p.FID, &o.child); err != nil {
		return "", err
	}
	if err := o.txn.RemoveXattr(&o.child, record.ClassUser, []byte(p.Name)); err != nil {
		return "", err
	}
	o.txn.Put(&o.child)
	return "name removed", nil
}

func (r *Repairer) fixOrphan(p *Problem) (string, error) {
	if p.want == 0 {
		r.o.txn.DeleteOrphan(p.FID)
		return "orphan record removed", nil
	}
	if r.live && r.o.h.opens.count(p.FID) == 0 {
		return "removed, nobody has it open", r.o.txn.Destroy(&r.o.child)
	}
	r.o.txn.PutOrphan(p.FID)
	return "orphan record made: the target's next start removes it", nil
}

// fixSequence counts a FID as used, or moves the next sequence on.
func (r *Repairer) fixSequence(p *Problem) error {
	o := r.o
	if p.want == 0 {
		o.txn.UseFID(p.FID)
		return nil
	}
	next := fid.Seq(p.want)
	if v, err := r.dev.Get(o.e, o.h.tables.Sequence, record.AppendSequenceKey(nil, 0)); err == nil && len(v) == 16 {
		next = max(next, record.NextSequence(record.AppendSequenceKey(nil, 0), v))
	}
	o.txn.PutNextSequence(next)
	return nil
}

// fixInode sets what an inode's record has to say.
func (r *Repairer) fixInode(p *Problem) (string, error) {
	o := r.o
	n := &o.child
	if err := o.txn.Get(p.FID, n); err != nil {
		return "", err
	}
	done := ""
	switch p.Kind {
	case ProblemNlink:
		n.Nlink, done = uint32(p.want), fmt.Sprintf("set to %d", p.want)
		if r.live && p.want == 0 && o.h.opens.count(n.FID) == 0 {
			o.txn.DeleteOrphan(n.FID)
			return "removed, nobody has it open", o.txn.Destroy(n)
		}
	case ProblemEntries:
		n.Entries, done = p.want, fmt.Sprintf("set to %d", p.want)
	case ProblemLinks:
		r.relink(n)
		done = "made anew"
	case ProblemStamp:
		o.txn.PutNew(n)
		return "folder stamped", nil
	}
	o.txn.Put(n)
	return done, nil
}

// relink makes an inode's parent links from its names.
func (r *Repairer) relink(n *record.Inode) {
	n.Links = nil
	for _, l := range r.linksOf(n.FID) {
		n.AddParent(r.o.e, l)
	}
}
