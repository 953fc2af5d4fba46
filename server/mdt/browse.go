package mdt

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// Browsed is a file or folder, with some of a folder's entries in the order of their places.
type Browsed struct {
	FID fid.FID
	*Inode
	Below []BrowsedEntry
	// Next is the place to go on from; 0 at the end.
	Next uint64
}

// BrowsedEntry is an entry with its inode's attributes. Those are zero, but for the type, when it was removed meanwhile.
type BrowsedEntry struct {
	Entry
	Attr attr.Attr
}

// Browse looks a path up from the file system's root and returns what it finds, with up to count entries behind the place after: for who shows
// files in this process. It is not bound by permissions, takes no lock, and may wait for the disk. Errors: kind NotExist, NotDir.
func (h *Handler) Browse(path string, after uint64, count int) (*Browsed, error) {
	for searches := 0; ; searches++ {
		b, err := h.browse(path, after, count)
		damage, ok := errors.AsType[*mdd.Unsearched](err)
		if !ok || searches == searchesMax {
			return b, err
		}
		if err := h.searchEntries(h.life, damage.Damage); err != nil {
			return nil, err
		}
	}
}

func (h *Handler) browse(path string, after uint64, count int) (*Browsed, error) {
	t := h.ns.NewTxn()
	b := &Browsed{FID: rootFID}
	for name := range strings.SplitSeq(path, "/") {
		if name == "" {
			continue
		}
		if len(name) > attr.NameMax {
			return nil, status.NotExist
		}
		d, _, err := t.Retention.Browse(b.FID, []byte(name))
		if err != nil {
			return nil, fmt.Errorf("mdt: %q in %v: %w", name, b.FID, err)
		}
		b.FID = d.Child
	}
	var n record.Inode
	err := t.Get(b.FID, &n)
	if mdd.IsDamaged(err) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("mdt: %v: %w", b.FID, err)
	}
	if b.Inode, err = DecodeInode(b.FID.AppendKey(nil), n.AppendTo(nil)); err != nil {
		return nil, fmt.Errorf("mdt: %v: %w", b.FID, err)
	}
	if !b.IsDir() {
		return b, nil
	}
	if err := browseEntries(t, b, after, count); err != nil {
		return b, fmt.Errorf("mdt: entries of %v: %w", b.FID, err)
	}
	return b, nil
}

// browseEntries adds entries behind a place.
func browseEntries(t *mdd.Txn, b *Browsed, after uint64, count int) error {
	var batch mdd.Batch
	var n record.Inode
	for {
		entries, err := t.ReadDir(&batch, b.FID, max(after+1, record.FirstCookie), record.CookieLimit)
		for _, d := range entries {
			if len(b.Below) == count {
				b.Next = after
				return nil
			}
			e := BrowsedEntry{Entry: entryOf(b.FID, &d)}
			if t.Get(d.Child, &n) == nil {
				e.Attr = n.Attr
				e.Attr.Blocks = n.AllBlocks()
			}
			b.Below, after = append(b.Below, e), d.Cookie
		}
		if err != nil || len(entries) < mdd.BatchSize {
			return cmp.Or(err, t.Complete(b.FID))
		}
	}
}

// Paths returns the paths of an inode from the file system's root, without a leading slash but for the root itself, as far
// as its names are known: for who shows a FID in this process. It is not bound by permissions, and may wait for the disk.
func (h *Handler) Paths(f fid.FID) (paths []string, err error) {
	if f == rootFID {
		return []string{"/"}, nil
	}
	var n record.Inode
	var found [][]byte
	t := h.ns.NewTxn()
	if err = t.GetNames(f, &n); err == nil {
		found, err = t.Paths(&attr.Cred{}, n.Links, rootFID, 0)
	}
	for _, p := range found {
		paths = append(paths, string(p))
	}
	if err != nil {
		err = fmt.Errorf("mdt: paths of %v: %w", f, err)
	}
	return paths, err
}
