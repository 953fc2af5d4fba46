package treecopy

// copyDirectory starts the copy of each entry.
func (c *copier) copyDirectory(d *directory) {
	c.report.failed(c.removeLeftovers(d, c.Shard.owns))
	for e, err := range d.source.entries() {
		if d.recasedName == "" {
			d.recasedName = otherCase(e.name)
		}
		switch {
		case c.report.fatal() != nil:
			return
		case err != nil:
			c.report.failed(err)
		case e.isDirectory:
			c.descend(d, e.name, c.copyDirectory)
		case c.Shard.owns(e.ino):
			c.startJob(d, func() error { return c.copyEntry(d, e) })
		}
	}
}

// copySingleFile copies a source that is no directory.
func (c *copier) copySingleFile(d *directory) {
	e := entry{name: c.ends.fileName, ino: c.ends.file.stat.Ino}
	if c.Shard.owns(e.ino) {
		c.report.failed(c.removeLeftovers(d, func(ino uint64) bool { return ino == e.ino }))
		c.report.failed(c.copyFile(d, e, c.ends.file))
	}
}

// descend calls visit for a subdirectory, on another goroutine if a walker is free.
func (c *copier) descend(parent *directory, name string, visit func(*directory)) {
	parent.users.Add(1)
	walk := func() error {
		d, err := c.openSubdirectory(parent, name)
		c.release(parent)
		if err != nil {
			c.report.failed(err)
			return nil
		}
		visit(d)
		c.release(d)
		return nil
	}
	if !c.walkers.TryGo(walk) {
		_ = walk()
	}
}

// startJob waits until fewer than Options.Jobs run, and starts a job that changes one entry of a directory.
func (c *copier) startJob(d *directory, job func() error) {
	d.users.Add(1)
	c.files.Go(func() error {
		c.report.failed(job())
		c.release(d)
		return nil
	})
}
