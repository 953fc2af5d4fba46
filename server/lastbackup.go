package server

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/strakefs/strake/server/config"
)

// lastBackupFile, in the MDT's data directory, holds a lastBackup as JSON. Only health reads it, so a crash may lose it.
const lastBackupFile = "last-backup"

type lastBackup struct {
	Made time.Time `json:"made"`
	File string    `json:"file"`
	// Elsewhere is as in BackupStatus.
	Elsewhere time.Time `json:"elsewhere,omitzero"`
}

// BackupStatus is what a node knows of its backups of the MDT.
type BackupStatus struct {
	// Newest is zero if there is none. File may be empty even so.
	Newest   time.Time
	File     string
	Schedule config.Backups
	// Elsewhere is the time of the newest that is not on the MDT's own file system, and zero if there is none.
	Elsewhere time.Time
	// Err says why the last scheduled backup has failed.
	Err error
}

// BackupStatus answers from memory.
func (n *Node) BackupStatus() (s BackupStatus) {
	if last := n.backup.last.Load(); last != nil {
		s.Newest, s.File, s.Elsewhere = last.Made, last.File, last.Elsewhere
	}
	if at := n.plan.newest.Load(); at > max(s.Newest.Unix(), 0) {
		s.Newest, s.File = time.Unix(at, 0), ""
	}
	if at := n.plan.elsewhere.Load(); at > max(s.Elsewhere.Unix(), 0) {
		s.Elsewhere = time.Unix(at, 0)
	}
	n.plan.mu.Lock()
	defer n.plan.mu.Unlock()
	if s.Schedule = n.plan.want; s.Schedule.Dir != "" {
		s.Err = n.plan.err
	}
	return s
}

// lastBackupPath may be called while the OSTs start. Precondition: the node has an MDT.
func (n *Node) lastBackupPath() string {
	targets := n.o.Config.Targets
	return filepath.Join(targets[slices.IndexFunc(targets, func(t config.Target) bool { return t.Kind == config.MDT })].Dir, lastBackupFile)
}

func (n *Node) loadLastBackup() {
	if n.replicaUnavailable != nil {
		return
	}
	var last lastBackup
	if text, err := os.ReadFile(n.lastBackupPath()); err == nil && json.Unmarshal(text, &last) == nil {
		n.backup.last.Store(&last)
	}
}

// besideMDT reports whether a path is on the MDT's own file system.
func (n *Node) besideMDT(path string) bool {
	return n.diskOf(path) == n.diskOf(filepath.Dir(n.lastBackupPath()))
}

func (n *Node) saveLastBackup(last lastBackup) {
	last.Elsewhere = last.Made
	if n.besideMDT(last.File) {
		last.Elsewhere = n.BackupStatus().Elsewhere
	}
	n.backup.last.Store(&last)
	text, err := json.Marshal(last)
	if err == nil {
		err = os.WriteFile(n.lastBackupPath(), text, 0o600)
	}
	if err != nil {
		n.log.Warn("the backup is complete, but health will not know of it after a restart", "err", err)
	}
}
