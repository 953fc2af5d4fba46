package server

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/disks"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/internal/replica"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// This file decides whether a data directory is on the right disk, and may be formatted.

// isFormatted also counts a replica that has not received its database yet.
func isFormatted(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, replica.DirName))
	return err == nil || boltdev.IsDataDir(dir)
}

func (n *Node) diskMemory() disks.Memory {
	m := disks.Memory{StateDir: n.o.StateDir}
	for _, t := range n.o.Config.Targets {
		if isFormatted(t.Dir) {
			m.DataDirs = append(m.DataDirs, t.Dir)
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

// checkDisks refuses directories that lack the targets which they held on other file systems. It returns warnings about others, by directory.
func (n *Node) checkDisks() (warnings map[string]diskWarning, err error) {
	c, memory := &n.o.Config, n.diskMemory()
	warnings = make(map[string]diskWarning)
	advice := "if it is a new disk, start once with --replace"
	var missing []string
	for _, t := range c.Targets {
		was, known := memory.Find(t.Dir)
		now := disks.Of(t.Dir)
		switch moved := known && !was.On.Same(now); {
		case slices.Contains(memory.DataDirs, t.Dir):
			if moved && was.On.Mount != now.Mount {
				warnings[t.Dir] = diskWarning{"found", "at the last start that directory was on the one mounted at " + was.On.Mount + "; unless you have moved it, stop and check the mounts"}
			}
			if moved && was.On.Uncovered(now) && isStray(t.Dir, was) {
				missing = append(missing, fmt.Sprintf("data directory %s holds a different target than the %s that it held on another file system, mounted at %s", t.Dir, was.Target, was.On.Mount))
				advice = "to use what is there now, start once with --replace"
			}
		case moved:
			missing = append(missing, fmt.Sprintf("data directory %s is empty, but held %s on another file system, mounted at %s", t.Dir, was.Target, was.On.Mount))
			warnings[t.Dir] = diskWarning{"formatted", "--replace gave up the disk of " + was.Target}
			if t.Kind == config.MDT && !c.Replica {
				advice = "if it is lost, run strake restore, or join its replicas with --replica --replace; --replace alone starts an empty file system"
			}
		case known:
			warnings[t.Dir] = diskWarning{"formatted", "the directory held " + was.Target + " before, and was found empty"}
		case len(memory.DataDirs) > 0:
			warnings[t.Dir] = diskWarning{"formatted", "the directory was found empty beside existing targets; check that the right disk is mounted there"}
		}
	}
	switch {
	case len(missing) > 0 && !c.Replace:
		return nil, fmt.Errorf("%s: if the disk is not mounted, mount it; %s", strings.Join(missing, "; "), advice)
	case len(missing) == 0 && c.Replace:
		n.log.Warn("--replace has nothing to replace: remove it, or a disk that is not mounted will be taken for a new one")
	}
	return warnings, nil
}

// checkFilesets refuses to format a file system for a mount that needs a directory in it.
func (n *Node) checkFilesets() error {
	c := &n.o.Config
	if !c.HostMGS || c.Replica || isFormatted(c.Targets[0].Dir) {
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
	if n.o.Config.MDTs() > 0 {
		r := disks.Record{Target: n.FirstTarget(), Dir: n.o.Config.Targets[0].Dir}
		if m := n.mds.Load(); m != nil {
			r.Identity = identityOf(m.dev.Label())
		} else if dev := n.group.Device(); dev != nil {
			r.Identity = identityOf(dev.Label())
		}
		records[r.Dir] = r
	}
	for _, o := range n.oss {
		records[o.dir] = disks.Record{Target: o.name, Dir: o.dir, Identity: identityOf(o.dev.Label())}
	}
	for _, t := range n.o.Config.Targets {
		if w, ok := warnings[t.Dir]; ok {
			title := fmt.Sprintf("was %s in %s, on the file system mounted at %s", w.what, t.Dir, disks.Of(t.Dir).Mount)
			n.log.Warn(records[t.Dir].Target+" "+title, "cause", w.why)
			n.o.Stats.Note(stats.Event{Kind: stats.EventTarget, Trouble: 1, Subject: records[t.Dir].Target, Title: title, Cause: w.why})
		}
	}
	if err := n.diskMemory().Save(slices.Collect(maps.Values(records))...); err != nil {
		n.log.Warn("cannot record which disks the targets are on, so one that is not mounted may be taken for a new one; "+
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
