package lfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/virtual"
)

func newMirrorRead() *cobra.Command {
	var id uint16
	var name string
	c := &cobra.Command{
		Use:   "read -N ID [-o OUT] FILE",
		Short: "copy out the bytes of one mirror, even a stale one",
		Long: `read writes one mirror of a file to standard output or to OUT. Use it to salvage a file whose current copies are lost.
A stale mirror lacks later writes, and may be no version that the file ever had. Ranges that cannot be read are named
and written as zeros, and the exit status is then 1.`,
		Example: "  lfs mirror read -N 2 -o /tmp/salvaged /mnt/big",
	}
	c.Flags().Uint16VarP(&id, "mirror-id", "N", 0, "the mirror with this `ID`")
	c.Flags().StringVarP(&name, "outfile", "o", "", "write to `OUT`, which is replaced")
	c.RunE = run(1, 1, func(s *session, args []string) error {
		if id == 0 {
			return usagef("name the mirror with -N: lfs getstripe shows the IDs as lcme_mirror_id")
		}
		s.each(args, func(path string) error {
			return withFile(path, 0, func(f *mirroredFile) error {
				r := mirrorReader{s: s, path: path, f: f, id: id, out: s.out}
				return r.run(name)
			})
		})
		return nil
	})
	return c
}

// mirrorReader is one run of mirror read.
type mirrorReader struct {
	s    *session
	path string
	f    *mirroredFile
	id   uint16
	out  io.Writer
	// sparse is out if that is a regular file, which can have holes.
	sparse  *os.File
	written uint64
	// unreadable has not been reported yet, since it may grow.
	unreadable extent.Extent
}

// run copies the mirror to the named file, or to r.out without a name.
func (r *mirrorReader) run(name string) error {
	if err := r.f.has([]uint16{r.id}); err != nil {
		return err
	}
	first, err := r.step(nil) // Before the output is truncated, so that a refusal costs nothing.
	if errors.Is(err, errNoMirrors) {
		return errors.New("this mount or the MDT is too old for lfs mirror read: upgrade it")
	} else if err != nil {
		return err
	}
	if len(staleMirrors(r.f.layout, []uint16{r.id})) > 0 {
		r.s.say(safe(r.path)+": ", fmt.Errorf("mirror %d is stale, and may lack the latest writes", r.id))
	}
	if name == "" {
		return r.copy(first.Cursor)
	}
	if r.isSource(name) {
		return errors.New("is the output file too: name another one")
	}
	out, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("output %s: %w", safe(name), err)
	}
	r.out = out
	if info, err := out.Stat(); err == nil && info.Mode().IsRegular() {
		r.sparse = out
	}
	err = r.copy(first.Cursor)
	if err == nil && r.sparse != nil {
		err = out.Sync()
	}
	return errors.Join(err, out.Close())
}

// isSource reports whether name is the file that is read, on whichever mount.
func (r *mirrorReader) isSource(name string) (same bool) {
	_ = withFile(name, 0, func(other *mirroredFile) error { // What is no file of strake is not the source.
		own, _ := r.f.get(virtual.FID)
		its, _ := other.get(virtual.FID)
		same = bytes.Equal(own, its)
		return nil
	})
	return same
}

func (r *mirrorReader) step(cursor []byte) (virtual.MirrorResult, error) {
	return r.f.step(virtual.MirrorQuery{Verb: virtual.MirrorRead, Cursor: cursor, Mirrors: []uint16{r.id}}, nil)
}

func (r *mirrorReader) copy(cursor []byte) error {
	defer r.reportUnreadable()
	for len(cursor) > 0 {
		result, err := r.step(cursor)
		if err != nil {
			return err
		}
		for _, d := range result.Differences {
			if d.Start != r.unreadable.End {
				r.reportUnreadable()
				r.unreadable.Start = d.Start
			}
			r.unreadable.End = d.End
		}
		if err := r.skipTo(result.BytesDone - uint64(len(result.Data))); err != nil {
			return err
		}
		if _, err := r.out.Write(result.Data); err != nil {
			return err
		}
		r.written = result.BytesDone
		cursor = result.Cursor
	}
	return nil
}

func (r *mirrorReader) reportUnreadable() {
	if e := r.unreadable; !e.Empty() {
		r.s.fail(r.path, fmt.Errorf("chunk [%#x, %#x) of mirror %d is damaged, missing or on an OST that is down: "+
			"zeros are written in its place", e.Start, e.End, r.id))
	}
}

// skipTo extends the output with zeros.
func (r *mirrorReader) skipTo(offset uint64) error {
	if offset <= r.written {
		return nil
	}
	if r.sparse != nil {
		if _, err := r.sparse.Seek(int64(offset), io.SeekStart); err != nil {
			return err
		}
		return r.sparse.Truncate(int64(offset))
	}
	zeros := make([]byte, 64<<10)
	for r.written < offset {
		n, err := r.out.Write(zeros[:min(uint64(len(zeros)), offset-r.written)])
		if err != nil {
			return err
		}
		r.written += uint64(n)
	}
	return nil
}
