package ofd

import (
	"cmp"
	"errors"
	"os"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/near"
	"github.com/strakefs/strake/internal/base/crc32c"
	"github.com/strakefs/strake/store"
)

// This file serves short-circuit reads: a client on the same host reads an object's file, and verifies it by itself.

// errNoHostFile is for an object that is no file of the host.
var errNoHostFile = errors.New("ost: the device keeps no files")

// OpenFile opens an object's file for reading.
func (r *Reader) OpenFile(id fid.ObjectID) (*os.File, error) {
	if id.Epoch() != 0 { // A snapshot's bytes lie in several files.
		return nil, errNoHostFile
	}
	file, err := r.files.Open(id)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // Nothing was written.
	if opener, ok := file.(store.Opener); ok {
		return opener.OpenFile()
	}
	return nil, errNoHostFile
}

// AppendSums appends the checksums of one piece of an object to list.
func (r *Reader) AppendSums(list near.Sums, id fid.ObjectID, piece uint64) (near.Sums, error) {
	e, ok := r.nearEnvs.Get().(*env.Env)
	if !ok {
		e = env.New()
	}
	defer r.nearEnvs.Put(e)
	e.Reset()
	ob, err := r.objects.Acquire(e, id)
	if ob == nil {
		return nil, cmp.Or(err, store.ErrNotFound)
	}
	defer r.objects.Release(ob)
	size := ob.Size()
	if err := r.damage.checkLength(ob, size); err != nil {
		return nil, err
	}
	for off := piece * near.PieceBytes; off < min(size, (piece+1)*near.PieceBytes); {
		s, err := r.sums.segment(e, ob, off/segmentBytes)
		if err != nil {
			return nil, err
		}
		for _, block := range &s.blocks {
			if off >= size {
				break
			}
			check := near.CheckAsk
			switch {
			case block.state == hasChecksum:
				check = near.CheckSum
			case block.state == noChecksum && !s.unreadable && off+BlockBytes <= size:
				check = near.CheckNone
			}
			list = list.Append(check, block.sum^crc32c.ZeroPage)
			off += BlockBytes
		}
	}
	return list, nil
}
