package treecopy

import "golang.org/x/sys/unix"

// lostAndFound at the top of the destination belongs to its file system.
const lostAndFound = "lost+found"

// pruneDirectory deletes what a directory's copy has, and the source lacks. The first failure ends all deletion.
func (c *copier) pruneDirectory(d *directory) {
	d.differed = false // The first pass has reported that.
	if d.isNew {
		return
	}
	for e, err := range d.destination.entries() {
		c.report.failed(err)
		if c.hasFailed() {
			return
		}
		if _, isTemporary := parseTemporaryName(e.name); isTemporary && !e.isDirectory { // pruneEntry may be writing it.
			continue
		}
		if e.isDirectory && d.source.hasDirectory(e.name) {
			c.descend(d, e.name, c.pruneDirectory)
		} else {
			c.startJob(d, func() error { return c.pruneEntry(d, e) })
		}
	}
}

func (c *copier) hasFailed() bool { return c.report.progress.failed.Load() > 0 }

func (h *handle) hasDirectory(name string) bool {
	dir, err := h.open(name, forAttributes|unix.O_DIRECTORY)
	dir.close()
	return err == nil
}

// pruneEntry deletes an entry that the source lacks, or replaces a directory by the source's file.
func (c *copier) pruneEntry(d *directory, e entry) error {
	source, err := d.source.lookUp(e.name)
	if err != nil {
		return err
	}
	if source == nil {
		if d.relative == "" && e.name == lostAndFound {
			return nil
		}
		return c.removeDeleted(d, e)
	}
	defer source.close()
	if !e.isDirectory || source.isDirectory() {
		return nil
	}
	old, err := d.destination.open(e.name, forAttributes)
	if err != nil {
		return err
	}
	defer old.close()
	f := &file{entry: entry{name: e.name, ino: source.stat.Ino}, dir: d, source: source, old: old}
	f.removeOld = func() error { return c.removeDeleted(d, e) }
	if c.DryRun { // It renames nothing, so nothing else calls removeOld.
		if err := f.removeOld(); err != nil {
			return err
		}
	}
	return c.place(f)
}

// removeDeleted removes an entry, unless it may be the only copy of something that the source has under another name.
// A rename during the run can hide a file from the walk, and shows in the ctime of the directory that it has left.
func (c *copier) removeDeleted(d *directory, e entry) error {
	now, err := d.source.reopen(forAttributes) // That fails in a snapshot that was destroyed.
	if err != nil {
		return err
	}
	defer now.close()
	if now.stat.Nlink == 0 || now.stat.Ctim.Nano() > c.began.UnixNano() {
		return now.refusal("deletion stopped", "it has changed since this run began, or its server's clock is ahead: stop its users")
	}
	if d.destination.ignoresCaseOf(e.name) {
		return d.destination.refusal("deletion stopped", "it ignores the case of names: copy without --delete")
	}
	return c.removeTree(d.destination, e)
}

func (c *copier) removeTree(parent *handle, e entry) error {
	flags := 0
	if e.isDirectory {
		flags = unix.AT_REMOVEDIR
		if err := c.removeEntries(parent, e.name); err != nil {
			return err
		}
	}
	if c.hasFailed() {
		return nil
	}
	if !c.DryRun {
		if err := parent.remove(e.name, flags); err != nil {
			return err
		}
	}
	c.report.changed(Delete, parent.pathOf(e.name))
	return nil
}

func (c *copier) removeEntries(parent *handle, name string) error {
	dir, err := parent.open(name, forAttributes|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer dir.close()
	if dir.stat.Dev != parent.stat.Dev || dir.isMountPoint() {
		return dir.refusal("not deleted", "a file system is mounted there: unmount it")
	}
	if err := checkApart(dir, c.ends.source); err != nil {
		return err
	}
	if !c.DryRun {
		if err := c.user.makeWritable(dir, dir.stat.Mode); err != nil {
			return err
		}
	}
	for e, err := range dir.entries() {
		if err != nil || c.hasFailed() {
			return err
		}
		if err := c.removeTree(dir, e); err != nil {
			return err
		}
	}
	return nil
}

// isMountPoint also knows a bind mount within one file system, from Linux 5.8 on.
func (h *handle) isMountPoint() bool {
	var stat unix.Statx_t
	err := unix.Statx(h.fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &stat)
	return err == nil && stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}
