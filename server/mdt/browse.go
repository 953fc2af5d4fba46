package mdt

import (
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
	t := h.ns.NewTxn()
	b := &Browsed{FID: rootFID}
	for name := range strings.SplitSeq(path, "/") {
		if name == "" {
			continue
		}
		if len(name) > attr.NameMax {
			return nil, status.NotExist
		}
		d, _, err := t.Lookup(b.FID, []byte(name))
		if err != nil {
			return nil, fmt.Errorf("mdt: %q in %v: %w", name, b.FID, err)
		}
		b.FID = d.Child
	}
	key := b.FID.AppendKey(nil)
	v, err := h.dev.Get(t.Env, h.tables.Inode, key)
	if err != nil {
		return nil, fmt.Errorf("mdt: %v: %w", b.FID, err)
	}
	if b.Inode, err = DecodeInode(key, v); err != nil {
		return nil, fmt.Errorf("mdt: %v: %w", b.FID, err)
	}
	if !b.IsDir() {
		return b, nil
	}
	return b, browseEntries(t, b, after, count)
}

// browseEntries adds entries behind a place.
func browseEntries(t *mdd.Txn, b *Browsed, after uint64, count int) error {
	from, to := record.AppendDirentKey(nil, b.FID, max(after+1, record.FirstCookie)), record.AppendDirentKey(nil, b.FID, record.CookieLimit)
	var bad error
	err := t.NS.KV.Scan(t.Env, t.NS.Tables.Dirent, from, to, func(k, v []byte) bool {
		var e Entry
		if e, bad = DecodeEntry(k, v); bad != nil {
			return false
		}
		switch {
		case e.Name == "":
		case len(b.Below) == count:
			b.Next = b.Below[count-1].Cookie
			return false
		default:
			b.Below = append(b.Below, BrowsedEntry{Entry: e})
		}
		return true
	})
	if err == nil {
		err = bad
	}
	if err != nil {
		return fmt.Errorf("mdt: entries of %v: %w", b.FID, err)
	}
	var n record.Inode
	for i := range b.Below {
		e := &b.Below[i]
		if t.Get(e.Child, &n) == nil {
			e.Attr = n.Attr
			e.Attr.Blocks = n.AllBlocks()
		}
	}
	return nil
}
