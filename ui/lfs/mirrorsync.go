package lfs

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/ui/terminal"
)

// mirrorProgress is the line about the file that the MDS has last reported on. It is safe for concurrent use.
type mirrorProgress struct{ line atomic.Value }

func (p *mirrorProgress) note(path string, r *virtual.MirrorResult) {
	p.line.Store(terminal.Bytes(int64(r.BytesDone), int64(r.BytesDone+r.BytesLeft)) + ": " + safe(path))
}

func (p *mirrorProgress) text() string {
	text, _ := p.line.Load().(string)
	return text
}

// resync returns when a file's copies are in sync, or says why they cannot be.
func (p *mirrorProgress) resync(path string, f *mirroredFile) error {
	return f.work(virtual.MirrorResync, func(r *virtual.MirrorResult) { p.note(path, r) })
}

// repair is resync that also finds and repairs what the servers do not know of.
func (p *mirrorProgress) repair(s *session, path string, f *mirroredFile, only []uint16) error {
	needed := only == nil || f.layout.HasCode() || len(staleMirrors(f.layout, only)) > 0
	failure := f.work(virtual.MirrorRepair, func(r *virtual.MirrorResult) {
		p.note(path, r)
		needed = needed || len(r.Differences) > 0
		for _, d := range r.Differences {
			if d.Coded {
				s.say(safe(path)+": ", codedDifference(d))
			}
		}
	}, only...)
	if errors.Is(failure, errNoMirrors) { // An older mount or MDT repairs only what it knows of.
		failure = nil
	}
	if needed {
		if err := p.resync(path, f); err != nil {
			return err
		}
	}
	return failure
}

func onlyFlag(c *cobra.Command, ids *[]uint16, help string) {
	c.Flags().FuncP("only", "o", help, func(text string) (err error) {
		*ids, err = parseMirrorIDs(text)
		return err
	})
}

func newMirrorResync() *cobra.Command {
	var only []uint16
	c := &cobra.Command{
		Use:   "resync [--only ID,...] FILE...",
		Short: "bring the copies of files up to date now, and wait for it",
		Long: `The MDS brings stale copies up to date by itself. resync has it work on these files first. It also reads all copies, and repairs
what lfs mirror verify would find: damaged blocks come from another copy, and of copies that differ the newest wins. It returns
when all copies are in sync, or says why they cannot be. The files may be in use.

A file with an erasure code is coded now, unless it is open for writing. Its lost and damaged shards are reconstructed, and parity
that does not fit the data is made anew.`,
		Example: "  lfs find /mnt --mirror-state ^ro -print0 | xargs -0r lfs mirror resync",
	}
	onlyFlag(c, &only, "where copies differ, overwrite only the mirrors with these `IDS`")
	c.RunE = run(1, -1, func(s *session, args []string) error {
		var progress mirrorProgress
		defer s.line.Show(progress.text)()
		s.each(args, func(path string) error {
			return withFile(path, 0, func(f *mirroredFile) error {
				if err := f.has(only); err != nil {
					return err
				}
				return progress.repair(s, path, f, only)
			})
		})
		return nil
	})
	return c
}

// staleMirrors lists the mirrors that lack a copy in sync; if only is not nil, those among it.
func staleMirrors(l *layout.Layout, only []uint16) (ids []uint16) {
	for _, e := range byMirror(l).Components {
		if id := mirrorID(&e); e.Flags&layout.FlagStale != 0 && (only == nil || slices.Contains(only, id)) {
			ids = append(ids, id)
		}
	}
	return slices.Compact(ids)
}

// verification is one run of mirror verify.
type verification struct {
	*session
	only     []uint16
	verbose  int
	progress mirrorProgress
}

func newMirrorVerify() *cobra.Command {
	var v verification
	c := &cobra.Command{
		Use:   "verify [--only ID,...] [-v] FILE...",
		Short: "check that the copies of files are equal",
		Long: `verify has the servers read and compare the copies that are in sync. It names each range in which a mirror differs or is damaged, and
the exit status is then 1. A stale mirror is named too, but is not compared, and is no error. Of erasure-coded data it checks
the parity against the data.`,
		Example: "  lfs find /mnt --mirror-count +1 -print0 | xargs -0r lfs mirror verify",
	}
	onlyFlag(c, &v.only, "report only what concerns the mirrors with these `IDS`")
	c.Flags().CountVarP(&v.verbose, "verbose", "v", "print a line for each file whose copies are equal")
	c.RunE = run(1, -1, func(s *session, args []string) error {
		v.session = s
		defer s.line.Show(v.progress.text)()
		s.each(args, func(path string) error {
			return withFile(path, 0, func(f *mirroredFile) error { return v.file(path, f) })
		})
		return nil
	})
	return c
}

func (v *verification) file(path string, f *mirroredFile) error {
	if err := f.has(v.only); err != nil {
		return err
	}
	for _, id := range staleMirrors(f.layout, v.only) {
		v.say(safe(path)+": ", fmt.Errorf("mirror %d has stale or missing copies, which are not compared", id))
	}
	equal := true
	err := f.work(virtual.MirrorVerify, func(r *virtual.MirrorResult) {
		v.progress.note(path, r)
		for _, d := range r.Differences {
			if d.Coded { // It concerns every mirror.
				equal = false
				v.fail(path, codedDifference(d))
				continue
			}
			mirrorSelected := v.only == nil || slices.Contains(v.only, uint16(d.Mirror))
			differsFromSelected := !d.Damaged && slices.Contains(v.only, uint16(d.Primary))
			if !mirrorSelected && !differsFromSelected {
				continue
			}
			what := fmt.Sprintf("differs from mirror %d", d.Primary)
			equal = false
			if d.Damaged {
				what = "is damaged"
			}
			v.fail(path, fmt.Errorf("chunk [%#x, %#x) of mirror %d on OST %d %s", d.Start, d.End, d.Mirror, d.OST, what))
		}
	})
	if err == nil && equal && v.verbose > 0 {
		parity := ""
		if slices.ContainsFunc(f.layout.Components, func(c layout.Component) bool { return c.Coded() }) {
			parity = ", and the parity fits the data"
		}
		v.printf("%s: the copies that are in sync are equal%s\n", safe(path), parity)
	}
	return err
}
