package record

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
)

// inlineMax bounds the values of one inode that stay in its record, in bytes: the record is read with every lookup.
const inlineMax = 4 * attr.XattrInlineMax

// Xattr is one extended attribute.
type Xattr struct {
	// Large says that the value is in the xattr table, under the FID (16 bytes) and the name. Value is empty then.
	Large bool
	Name  []byte
	Size  uint64
	Value []byte
}

// Xattrs is the section of extended attributes: a row of them, uvarint where marked v:
//
//	1  where the value is: 0 here, 1 in the xattr table
//	v  length of the name, name
//	v  length of the value; value, if it is here
type Xattrs []byte

func appendXattr(b []byte, x *Xattr) []byte {
	where := byte(0)
	if x.Large {
		where = 1
	}
	b = append(b, where)
	b = binary.AppendUvarint(b, uint64(len(x.Name)))
	b = append(b, x.Name...)
	b = binary.AppendUvarint(b, x.Size)
	if !x.Large {
		b = append(b, x.Value...)
	}
	return b
}

// next takes the first attribute off the section.
// Precondition: len(s) > 0.
func (s Xattrs) next() (x Xattr, rest Xattrs, err error) {
	size, k := binary.Uvarint(s[1:])
	if s[0] <= 1 && k > 0 && size > 0 && size <= uint64(len(s)-1-k) {
		x.Large = s[0] == 1
		x.Name = s[1+k:][:size]
		rest = s[1+k:][size:]
		switch x.Size, k = binary.Uvarint(rest); {
		case k > 0 && x.Large:
			return x, rest[k:], nil
		case k > 0 && x.Size <= uint64(len(rest)-k):
			x.Value = rest[k:][:x.Size]
			return x, rest[k:][x.Size:], nil
		}
	}
	return Xattr{}, nil, fmt.Errorf("%w: xattrs of %d bytes", ErrFormat, len(s))
}

// All yields the attributes, which share the section's memory. Damage is yielded as an error, and ends the sequence.
func (s Xattrs) All(yield func(Xattr, error) bool) {
	for len(s) > 0 {
		x, rest, err := s.next()
		s = rest
		if !yield(x, err) {
			return
		}
	}
}

// Find looks a name up. Without it the error is NoData.
func (s Xattrs) Find(name []byte) (Xattr, error) {
	for x, err := range s.All {
		if err != nil || bytes.Equal(x.Name, name) {
			return x, err
		}
	}
	return Xattr{}, status.NoData
}

// HasCapability reports whether n has the attribute security.capability.
func (n *Inode) HasCapability() bool {
	_, err := n.Xattrs.Find([]byte(attr.XattrCapability))
	return err == nil
}

// tally is what an inode's attributes take.
type tally struct {
	count  int
	names  int
	values uint64
	inline uint64
}

func (s Xattrs) tally() (t tally, err error) {
	for x, err := range s.All {
		if err != nil {
			return t, err
		}
		t.count++
		t.names += len(x.Name) + 1
		t.values += x.Size
		t.inline += uint64(len(x.Value))
	}
	return t, nil
}

// AddXattr adds an attribute that n does not have; NoSpace beyond the limits of one inode. With large the caller puts the value into the
// xattr table. The new section lies in e's memory.
func (n *Inode) AddXattr(e *env.Env, name, value []byte) (large bool, err error) {
	t, err := n.Xattrs.tally()
	if err != nil {
		return false, err
	}
	size := uint64(len(value))
	if t.count >= attr.XattrCountPerNode || t.names+len(name)+1 > attr.XattrListMax || t.values+size > attr.XattrPerInodeMax {
		return false, status.NoSpace
	}
	x := Xattr{Name: name, Size: size, Value: value, Large: size > attr.XattrInlineMax || t.inline+size > inlineMax}
	b := e.Alloc(len(n.Xattrs) + 2*binary.MaxVarintLen64 + 1 + len(name) + len(value))[:0]
	n.Xattrs = appendXattr(append(b, n.Xattrs...), &x)
	return x.Large, nil
}

// DropXattr removes an attribute; NoData if n does not have it. With large the caller deletes the value from the xattr table. The new
// section lies in e's memory.
func (n *Inode) DropXattr(e *env.Env, name []byte) (large bool, err error) {
	for rest := n.Xattrs; len(rest) > 0; {
		x, next, err := rest.next()
		if err != nil {
			return false, err
		}
		if bytes.Equal(x.Name, name) {
			n.Xattrs = append(append(e.Alloc(len(n.Xattrs))[:0], n.Xattrs[:len(n.Xattrs)-len(rest)]...), next...)
			return x.Large, nil
		}
		rest = next
	}
	return false, status.NoData
}
