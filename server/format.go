package server

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/internal/disks"
	"github.com/strakefs/strake/server/internal/replica"
	"github.com/strakefs/strake/store/boltdev"
)

// This file decides whether an empty data directory may be formatted.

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

// checkDisks refuses empty directories whose targets were on other file systems. It returns, by directory, why formatting others deserves
// a warning.
func (n *Node) checkDisks() (warnings map[string]string, err error) {
	c, memory := &n.o.Config, n.diskMemory()
	warnings = make(map[string]string)
	advice := "if it is a new disk, start once with --replace"
	var missing []string
	for _, t := range c.Targets {
		if slices.Contains(memory.DataDirs, t.Dir) {
			continue
		}
		switch was, known := memory.Find(t.Dir); {
		case known && !was.On.Same(disks.Of(t.Dir)):
			missing = append(missing, fmt.Sprintf("data directory %s is empty, but held %s on another file system, mounted at %s", t.Dir, was.Target, was.On.Mount))
			warnings[t.Dir] = "--replace gave up the disk of " + was.Target
			if t.Kind == config.MDT && !c.Replica {
				advice = "if it is lost, run strake restore, or join its replicas with --replica --replace; --replace alone starts an empty file system"
			}
		case known:
			warnings[t.Dir] = "the directory held " + was.Target + " before, and was found empty"
		case len(memory.DataDirs) > 0:
			warnings[t.Dir] = "the directory was found empty beside existing targets; check that the right disk is mounted there"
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
func (n *Node) recordDisks(warnings map[string]string) {
	names := make(map[string]string)
	if n.o.Config.MDTs() > 0 {
		names[n.o.Config.Targets[0].Dir] = n.FirstTarget()
	}
	for _, o := range n.oss {
		names[o.dir] = o.name
	}
	for _, t := range n.o.Config.Targets {
		if why, ok := warnings[t.Dir]; ok {
			title := fmt.Sprintf("was formatted in %s, on the file system mounted at %s", t.Dir, disks.Of(t.Dir).Mount)
			n.log.Warn(names[t.Dir]+" "+title, "cause", why)
			n.o.Stats.Note(stats.Event{Kind: stats.EventTarget, Trouble: 1, Subject: names[t.Dir], Title: title, Cause: why})
		}
	}
	if err := n.diskMemory().Save(names); err != nil {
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
