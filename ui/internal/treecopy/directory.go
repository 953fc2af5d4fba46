package treecopy

import (
	"errors"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
)

// ownerAccess is the permission that a directory needs while it is filled.
const ownerAccess = 0o700

// directory is a directory of the source and its copy.
type directory struct {
	// source and attributes are nil if the run copies a single file.
	source, destination *handle
	attributes          *attributes
	// relative is the path from the top.
	relative string
	// isNew says that this run has made the copy, so its names need no lookup.
	isNew bool
	// differed says that an existing copy had other attributes before this run changed it.
	differed bool
	// passesACL says that new entries inherit an ACL.
	passesACL bool
	// recasedName is the name of some entry in another case, or empty. The walker sets it.
	recasedName string
	// users counts the walker, and the files that are under way.
	users atomic.Int32
}

func (d *directory) close() {
	d.source.close()
	d.destination.close()
}

// existing opens an entry of the copy. It returns nil if there is none.
func (d *directory) existing(name string) (*handle, error) {
	mayBeSnapshots := name == fid.SnapshotsName && d.destination.fd != noDescriptor
	if d.isNew && !mayBeSnapshots {
		return nil, nil
	}
	found, err := d.destination.lookUp(name)
	if found != nil && mayBeSnapshots && found.slot() == fid.SlotList {
		found.close()
		return nil, found.refusal("not copied", "the destination shows its snapshots under this name: rename it in the source")
	}
	return found, err
}

// mkdir makes and opens a subdirectory. It is no error if another shard has just made it.
func (h *handle) mkdir(name string, mode uint32) (dir *handle, isNew bool, err error) {
	err = call("creating", h.pathOf(name), func() error { return unix.Mkdirat(h.fd, name, mode) })
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, false, err
	}
	isNew = err == nil
	dir, err = h.open(name, forAttributes|unix.O_DIRECTORY)
	return dir, isNew, err
}

// openTop opens the ends as a directory with one user.
func (c *copier) openTop() (_ *directory, err error) {
	d := &directory{destination: c.ends.destination, isNew: c.ends.created}
	if d.destination.fd != noDescriptor {
		if d.destination, err = d.destination.reopen(forAttributes); err != nil {
			return nil, err
		}
	}
	defer d.closeOnError(&err)
	if c.ends.source != nil {
		if d.source, err = c.ends.source.reopen(forAttributes); err != nil {
			return nil, err
		}
		if d.attributes, err = c.user.readAttributes(d.source); err != nil {
			return nil, err
		}
	}
	return d, c.prepare(d, true)
}

// openSubdirectory opens a directory with one user, and makes its copy if need be.
func (c *copier) openSubdirectory(parent *directory, name string) (_ *directory, err error) {
	d := &directory{relative: filepath.Join(parent.relative, name)}
	defer d.closeOnError(&err)
	if d.source, err = parent.source.open(name, forAttributes|unix.O_DIRECTORY); err != nil {
		return nil, err
	}
	if err := checkApart(d.source, c.ends.destination); err != nil {
		return nil, err
	}
	if d.attributes, err = c.user.readAttributes(d.source); err != nil {
		return nil, err
	}
	if d.destination, err = parent.existing(name); err != nil {
		return nil, err
	}
	if d.destination == nil || !d.destination.isDirectory() {
		if err := c.makeCopy(d, parent, name); err != nil {
			return nil, err
		}
	}
	if err := checkApart(d.destination, c.ends.source); err != nil {
		return nil, err
	}
	if d.isNew {
		c.report.changed(MakeDirectory, d.destination.path)
	}
	return d, c.prepare(d, parent.passesACL || !d.isNew)
}

func (d *directory) closeOnError(err *error) {
	if *err != nil {
		d.close()
	}
}

// makeCopy makes d.destination, in the place of the file that it may be so far.
func (c *copier) makeCopy(d, parent *directory, name string) (err error) {
	replacesFile := d.destination != nil
	d.destination.close()
	if replacesFile {
		if _, err := d.source.isEmpty(); err != nil { // The file stays if the directory cannot be read.
			return err
		}
		if err := c.removeReplacedFile(parent.destination, name); err != nil {
			return err
		}
	}
	if c.DryRun {
		d.destination = &handle{fd: noDescriptor, path: parent.destination.pathOf(name)}
		d.isNew = true
		return nil
	}
	d.destination, d.isNew, err = parent.destination.mkdir(name, c.user.initialMode(d.attributes, parent)|ownerAccess)
	return err
}

func (c *copier) removeReplacedFile(parent *handle, name string) error {
	if !c.DryRun {
		// EISDIR says that another shard has replaced the file already.
		if err := parent.remove(name, 0); err != nil && !errors.Is(err, unix.EISDIR) {
			return err
		}
	}
	c.report.changed(Delete, parent.pathOf(name))
	return nil
}

// prepare makes a directory's copy ready for new entries.
func (c *copier) prepare(d *directory, mayHaveXattrs bool) (err error) {
	d.users.Store(1)
	if d.destination.fd == noDescriptor {
		return nil
	}
	have := &attributes{stat: d.destination.stat}
	if mayHaveXattrs {
		if have, err = c.user.readAttributes(d.destination); err != nil {
			return err
		}
	}
	_, d.passesACL = have.xattrs[defaultACL]
	if d.attributes != nil {
		d.differed = !d.isNew && c.user.differ(d.attributes, have)
	}
	if c.DryRun {
		return nil
	}
	if d.attributes != nil {
		if err := c.user.makeWritable(d.destination, d.attributes.stat.Mode); err != nil {
			return err
		}
		if d.attributes.layout != have.layout {
			c.report.failed(d.attributes.applyLayout(d.destination))
		}
	}
	return c.flusher.add(d.destination)
}

// release ends one use of a directory. The last one gives the copy its attributes, since each new entry changes the
// mtime. A shard leaves that to the last run, because other shards may still be adding entries.
func (c *copier) release(d *directory) {
	if d.users.Add(-1) > 0 {
		return
	}
	defer d.close()
	if d.attributes == nil || c.Shard.IsSet() {
		return
	}
	if d.differed {
		c.report.changed(Update, d.destination.path)
	}
	if !c.DryRun {
		c.reportMergedNames(d)
		c.report.failed(c.finish(d))
	}
}

func (c *copier) finish(d *directory) error {
	if d.isNew {
		return c.user.applyToNew(d.attributes, d.destination, d.passesACL)
	}
	if err := d.destination.refresh(); err != nil {
		return err
	}
	have, err := c.user.readAttributes(d.destination)
	if err != nil {
		return err
	}
	return c.user.apply(d.attributes, have, d.destination)
}
