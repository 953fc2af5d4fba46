package record

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
)

// LinksMax bounds the parent links kept with an inode, in bytes. A file with more names than fit keeps the first ones:
// fid2path then does not know the others. A directory has one name.
const LinksMax = 4096

// LinkSizeMax is the most bytes that one link takes. A section with less room left may not hold all names.
const LinkSizeMax = 12 + 2 + attr.NameMax

// Link is one name of an inode.
type Link struct {
	Dir  fid.FID
	Name []byte
}

// Links is the section of parent links: a row of them, big-endian, uvarint where marked v:
//
//	8  sequence of the directory
//	4  object id of the directory
//	v  length of the name, name
type Links []byte

// AppendLink appends a link to a section.
func AppendLink(b []byte, l Link) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(l.Dir.Seq))
	b = binary.BigEndian.AppendUint32(b, l.Dir.OID)
	b = binary.AppendUvarint(b, uint64(len(l.Name)))
	return append(b, l.Name...)
}

// next takes the first link off the section. The error wraps ErrFormat, also for an empty section.
func (s Links) next() (l Link, rest Links, err error) {
	if len(s) > 12 {
		size, k := binary.Uvarint(s[12:])
		if k > 0 && size > 0 && size <= uint64(len(s)-12-k) {
			l.Dir = fid.FID{Seq: fid.Seq(binary.BigEndian.Uint64(s)), OID: binary.BigEndian.Uint32(s[8:])}
			end := 12 + k + int(size)
			l.Name = s[12+k : end]
			return l, s[end:], nil
		}
	}
	return Link{}, nil, fmt.Errorf("%w: parent links of %d bytes", ErrFormat, len(s))
}

// All yields the links, whose names share the section's memory. Damage is yielded as an error, and ends the sequence.
func (s Links) All(yield func(Link, error) bool) {
	for len(s) > 0 {
		l, rest, err := s.next()
		s = rest
		if !yield(l, err) {
			return
		}
	}
}

// Parent returns the first parent link, which is a directory's place in the tree; false without one.
func (n *Inode) Parent() (Link, bool) {
	if len(n.Links) == 0 {
		return Link{}, false
	}
	l, _, err := n.Links.next()
	return l, err == nil
}

// HasParent reports whether l is one of the parent links.
func (n *Inode) HasParent(l Link) bool {
	for got, err := range n.Links.All {
		if err == nil && got.Dir == l.Dir && bytes.Equal(got.Name, l.Name) {
			return true
		}
	}
	return false
}

// AddParent adds a parent link if the section has room for it. The new section lies in e's memory.
func (n *Inode) AddParent(e *env.Env, l Link) {
	if need := len(n.Links) + 12 + binary.MaxVarintLen16 + len(l.Name); need <= LinksMax {
		n.Links = AppendLink(append(e.Alloc(need)[:0], n.Links...), l)
	}
}

// DropParent removes a parent link if n has it. The new section lies in e's memory.
func (n *Inode) DropParent(e *env.Env, l Link) error {
	for rest := n.Links; len(rest) > 0; {
		got, next, err := rest.next()
		if err != nil {
			return err
		}
		if got.Dir == l.Dir && bytes.Equal(got.Name, l.Name) {
			n.Links = append(append(e.Alloc(len(n.Links))[:0], n.Links[:len(n.Links)-len(rest)]...), next...)
			break
		}
		rest = next
	}
	return nil
}

// LostLinks reports whether n has names that its parent links had no room for.
func (n *Inode) LostLinks() bool {
	known := uint32(0)
	for _, err := range n.Links.All {
		if err == nil {
			known++
		}
	}
	return !n.IsDir() && known < n.Nlink
}
