package server

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/disks"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/internal/replica"
	"github.com/strakefs/strake/server/internal/watchdog"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// This file decides whether a data directory is on the right disk, and may be formatted.

// isFormatted also counts a replica that has not received its database yet.
func isFormatted(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, replica.DirName))
	return err == nil || boltdev.IsDataDir(dir)
}

// hostDisks knows which disk each data directory is on and was on, and whether that responds.
type hostDisks struct {
	config *config.Config
	// stateDir is Options.StateDir.
	stateDir  string
	processID string
	// simulatedID is Machine.DiskID.
	simulatedID func(dir string) uint64
	// soundDirs returns the data directories that may be touched.
	soundDirs func() []string
	log       *slog.Logger

	files  disks.Writer
	prober disks.Prober
}

func (h *hostDisks) memory() disks.Memory {
	m := disks.Memory{StateDir: h.stateDir, Prober: &h.prober}
	for _, t := range h.config.Targets {
		m.AllDirs = append(m.AllDirs, t.Dir)
	}
	for _, dir := range h.soundDirs() {
		if h.prober.Responds(dir) && isFormatted(dir) {
			m.DataDirs = append(m.DataDirs, dir)
		}
	}
	return m
}

// diskWarning says what has happened to a target, such as "formatted", and why that may be a mistake.
type diskWarning struct{ what, why string }

// identityOf is the same for a target that was copied or restored to another disk. It is empty until the target has registered.
func identityOf(l store.Label) string {
	if l.FSUUID == "" {
		return ""
	}
	return fmt.Sprintf("%s/%s/%d", l.FSUUID, l.Kind, l.Index)
}

// isStray reports whether a formatted directory holds another target than the recorded one.
func isStray(dir string, was disks.Record) bool {
	l, err := boltdev.ReadLabel(dir)
	return err == nil && was.Identity != "" && identityOf(l) != was.Identity
}

// missingDisk is the error for a directory that lacks the target which it held.
type missingDisk string

func (e missingDisk) Error() string { return string(e) }
func (missingDisk) Unwrap() error   { return watchdog.ErrMissing }

// checkDisks refuses an MDT's directory that lacks the target which it held on another file system, and leaves out such an OST. It returns
// warnings about others, by directory.
func (n *Node) checkDisks() (warnings map[string]diskWarning, err error) {
	c, memory := &n.o.Config, n.disks.memory()
	warnings = make(map[string]diskWarning)
	replaced := false
	for _, t := range c.Targets {
		if n.isOffline(t.Dir) {
			continue
		}
		warning, missing := n.disks.check(t, memory)
		if warning.what != "" {
			warnings[t.Dir] = warning
		}
		switch {
		case missing == nil:
		case c.Replace:
			replaced = true
		case t.Kind == config.MDT:
			return nil, missing
		default:
			d := n.osts.dirs[slices.IndexFunc(n.osts.dirs, func(d *ostDir) bool { return d.dir == t.Dir })]
			_ = n.osts.leaveOut(d.get().last, missing) // It takes this error.
		}
	}
	if c.Replace && !replaced {
		n.log.Warn("--replace has nothing to replace: remove it, or a disk that is not mounted will be taken for a new one")
	}
	return warnings, nil
}

// check returns a missingDisk for a directory that may be used only with --replace.
func (h *hostDisks) check(t config.Target, memory disks.Memory) (w diskWarning, missing error) {
	was, known := memory.Find(t.Dir)
	now := disks.Of(t.Dir)
	refuse := func(what, advice string) error {
		return missingDisk(fmt.Sprintf("data directory %s %s on another file system, mounted at %s: if the disk is not mounted, mount it; %s",
			t.Dir, what, was.On.Mount, advice))
	}
	switch moved := known && !was.On.Same(now); {
	case isFormatted(t.Dir):
		if moved && was.On.Mount != now.Mount {
			w = diskWarning{"found", "at the last start that directory was on the one mounted at " + was.On.Mount +
				"; unless you have moved it, stop and check the mounts"}
		}
		if moved && was.On.Uncovered(now) && isStray(t.Dir, was) {
			missing = refuse("holds a different target than the "+was.Target+" that it held", "to use what is there now, start once with --replace")
		}
	case moved:
		advice := "if it is a new disk, start once with --replace"
		if t.Kind == config.MDT && !h.config.Replica {
			advice = "if it is lost, run strake restore, or join its replicas with --replica --replace; --replace alone starts an empty file system"
		}
		w = diskWarning{"formatted", "--replace gave up the disk of " + was.Target}
		missing = refuse("is empty, but held "+was.Target, advice)
	case known:
		w = diskWarning{"formatted", "the directory held " + was.Target + " before, and was found empty"}
	case len(memory.DataDirs) > 0:
		w = diskWarning{"formatted", "the directory was found empty beside existing targets; check that the right disk is mounted there"}
	}
	return w, missing
}

// checkSwapped is check for an OST that starts in a running node, where nothing is formatted unasked.
func (h *hostDisks) checkSwapped(o *oss, replace bool) error {
	switch {
	case replace:
		return h.checkReplacement(o.dir)
	case o.found.UUID == "":
		return missingDisk("data directory " + o.dir + " is empty: if the disk is not mounted, mount it; if it is a new disk, add --replace")
	}
	_, missing := h.check(config.Target{Kind: config.OST, Dir: o.dir}, h.memory())
	return missing
}

// checkReplacement refuses to replace a disk by the file system under its mount point, which is usually the host's root disk.
func (h *hostDisks) checkReplacement(dir string) error {
	was, known := h.memory().Find(dir)
	if known && was.On.Uncovered(disks.Of(dir)) {
		return missingDisk(fmt.Sprintf("no disk is mounted at %s, where that of %s was: mount the new one there. "+
			"To use the file system below instead, start the server once with --replace", was.On.Mount, was.Target))
	}
	return nil
}

// checkFilesets refuses to format a file system for a mount that needs a directory in it.
func (n *Node) checkFilesets() error {
	c := &n.o.Config
	if !c.HostMGS || c.Replica || n.replicaUnavailable != nil || isFormatted(c.Targets[0].Dir) {
		return nil
	}
	for _, m := range c.Mounts {
		if strings.Trim(m.Options.Fileset, "/") != "" {
			return fmt.Errorf("mount %s: fileset %q: a new file system has no such directory; start without the option and create it", m.Dir, m.Options.Fileset)
		}
	}
	return nil
}

// recordDisks remembers where the started targets are, and gives the warnings of checkDisks.
func (n *Node) recordDisks(warnings map[string]diskWarning) {
	records := make(map[string]disks.Record)
	if n.o.Config.MDTs() > 0 && !n.isOffline(n.o.Config.Targets[0].Dir) {
		r := disks.Record{Target: n.FirstTarget(), Dir: n.o.Config.Targets[0].Dir}
		if m := n.mds.Load(); m != nil {
			r.Identity = identityOf(m.dev.Label())
		} else if dev := n.group().Device(); dev != nil {
			r.Identity = identityOf(dev.Label())
		}
		records[r.Dir] = r
	}
	for _, o := range n.osts.online() {
		records[o.dir] = o.diskRecord()
	}
	for _, t := range n.o.Config.Targets {
		if w, ok := warnings[t.Dir]; ok && !n.isOffline(t.Dir) {
			title := fmt.Sprintf("was %s in %s, on the file system mounted at %s", w.what, t.Dir, disks.Of(t.Dir).Mount)
			n.log.Warn(records[t.Dir].Target+" "+title, "cause", w.why)
			n.o.Stats.Note(stats.Event{Kind: stats.EventTarget, Trouble: 1, Subject: records[t.Dir].Target, Title: title, Cause: w.why})
		}
	}
	n.disks.save(slices.Collect(maps.Values(records))...)
}

func (o *oss) diskRecord() disks.Record {
	return disks.Record{Target: o.name, Dir: o.dir, Identity: identityOf(o.dev.Label())}
}

// save leaves the records of other directories as they are.
func (h *hostDisks) save(records ...disks.Record) {
	if err := h.files.Write("the record of disks", func() error { return h.memory().Save(records...) }); err != nil {
		h.log.Warn("cannot record which disks the targets are on, so one that is not mounted may be taken for a new one; "+
			"set STATE_DIRECTORY to a writable directory on the system disk", "err", err)
	}
}

// rootOwner says who owns the root directory of a new file system. An ordinary user who also mounts it could not write to root's.
func (n *Node) rootOwner() (uid, gid uint32) {
	if os.Geteuid() == 0 || !n.o.Config.Roles.Has(config.RoleClient) {
		return 0, 0
	}
	return uint32(os.Geteuid()), uint32(os.Getegid())
}

func (h *hostDisks) hasFormattedOST() bool {
	return slices.ContainsFunc(h.config.Targets, func(t config.Target) bool {
		return t.Kind == config.OST && h.prober.Responds(t.Dir) && boltdev.IsDataDir(t.Dir)
	})
}
