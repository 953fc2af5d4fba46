package model

import (
	"maps"
	"slices"
	"strings"
)

// Failure is a set of things that have befallen a host.
type Failure uint

const (
	// Interrupted is a host that was down, cut off or closed for new objects. Its copies may be stale or missing.
	Interrupted Failure = 1 << iota
	// Full is a host whose OST has no room.
	Full
	// MDTFull is a host whose MDT has no room. That endangers no copy.
	MDTFull
	// Destructive is a host whose OST was lost, has rotted or was rolled back.
	Destructive
	// Replaced is an interrupted host whose copies have all been made anew elsewhere. Only files of one copy still need it.
	Replaced
)

func (f Failure) String() string {
	var words []string
	for bit, word := range []string{"interrupted", "full", "MDT full", "destructive", "replaced"} {
		if f&(1<<bit) != 0 {
			words = append(words, word)
		}
	}
	return strings.Join(words, "+")
}

// Fail notes a failure of a host.
func (m *Model) Fail(host string, f Failure) {
	m.failures[host] |= f
	m.expose()
}

// Limit notes that an owner has a quota limit. Each copy is charged, so that the limit can keep one stale as a full disk does.
func (m *Model) Limit(owner uint32) {
	m.limited[owner] = true
	m.expose()
}

// Whole notes that all faults have ended, and that health calls all files whole. From now on each must again survive what its
// layout promises.
func (m *Model) Whole() {
	clear(m.failures)
	clear(m.limited)
}

// TrustSurvivors notes that the files which were lost have been removed, and that the others have been read and found right.
// The backup has not been read, and stays as uncertain as it is.
func (m *Model) TrustSurvivors() {
	maps.DeleteFunc(m.failures, func(_ string, f Failure) bool { return f&Destructive != 0 })
	for _, i := range m.state.inodes() {
		i.Trust = Sound
	}
}

// Knows reports whether the live tree, the trash or a snapshot has a file.
func (m *Model) Knows(id string) bool {
	return slices.ContainsFunc(m.state.inodes(), func(i *Inode) bool { return i.ID == id })
}

// Failures returns the hosts that have failed, with how.
func (m *Model) Failures() map[string]Failure { return maps.Clone(m.failures) }

// Has reports whether any host has one of these failures.
func (m *Model) Has(f Failure) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(m.failures)), func(has Failure) bool { return has&f != 0 })
}

// Limited reports whether an owner may be refused for quota.
func (m *Model) Limited(owner uint32) bool { return m.limited[owner] }

// Overwhelmed reports whether there are more failures than a file survives.
func (m *Model) Overwhelmed(i *Inode) bool {
	count := 0
	for _, f := range m.failures {
		switch f &^= MDTFull; {
		case f == 0:
		case f == Interrupted|Replaced && i.Survives > 0:
		default:
			count++
		}
	}
	if m.limited[i.Owner] && i.Survives > 0 {
		count++
	}
	return !i.Directory && count > i.Survives
}

// expose draws the consequences of the present failures, for all inodes.
func (m *Model) expose() {
	if m.Has(Destructive) {
		for i := range m.inodes {
			if m.Overwhelmed(i) {
				i.Trust = max(i.Trust, MayBeLost)
			}
		}
	}
	for _, i := range m.Trash {
		freesRoom := m.Has(Full) && !m.snapshotHolds(i)
		if freesRoom || m.Has(MDTFull) || m.limited[i.Owner] {
			i.mayBePurged = true
		}
	}
}

// MayPurgeTrash notes a purge of the whole trash that may have been done in part.
func (m *Model) MayPurgeTrash() {
	for _, i := range m.Trash {
		i.mayBePurged = true
	}
}

// snapshotHolds reports whether a snapshot needs all the objects that a file has now.
func (m *Model) snapshotHolds(file *Inode) bool {
	for _, s := range m.Snapshots {
		for _, i := range s.Tree {
			if i.File == file.File && !s.Gone && !i.changedSince() && !i.migratedSince() {
				return true
			}
		}
	}
	return false
}

// These compare a frozen inode with what has happened to its file since.
func (i *Inode) changedSince() bool  { return i.changes != i.frozen.changes }
func (i *Inode) migratedSince() bool { return i.migrations != i.frozen.migrations }
func (i *Inode) removedSince() bool  { return i.removals != i.frozen.removals }

// Backup notes a backup of the MDT, which replaces the one before.
func (m *Model) Backup() {
	b := &state{Live: m.Live.copied(freeze)}
	for _, i := range m.Trash {
		b.Trash = append(b.Trash, freeze(i))
	}
	for _, s := range m.Snapshots {
		b.Snapshots = append(b.Snapshots, &Snapshot{Name: s.Name, Tree: s.Tree.copied(clone), Gone: s.Gone})
	}
	m.backup = b
}

// HasBackup reports whether Restore may be called.
func (m *Model) HasBackup() bool { return m.backup != nil }

// DropBackup notes that the backup will not be restored.
func (m *Model) DropBackup() { m.backup = nil }

// Restore notes that the MDT was restored from its backup, which is used up. The OSTs have gone on meanwhile.
func (m *Model) Restore() {
	b := m.backup
	present := map[*File]bool{}
	for _, i := range slices.AppendSeq(slices.Clone(m.Trash), maps.Values(m.Live)) {
		present[i.File] = true
	}
	moved := map[*File]bool{} // The objects that the backup lists for these may be gone, or hold other bytes.
	for _, i := range slices.AppendSeq(slices.Clone(b.Trash), maps.Values(b.Live)) {
		switch {
		case i.changedSince():
			i.Trust = Unspecified
		case !present[i.File], i.removedSince(), i.migratedSince():
			i.Trust = max(i.Trust, MayBeLost)
		default:
			continue
		}
		moved[i.File] = true
	}
	for _, s := range b.Snapshots {
		s.Gone = s.Gone || !slices.ContainsFunc(m.Snapshots, func(now *Snapshot) bool { return now.Name == s.Name })
		for _, i := range s.Tree {
			if moved[i.File] && (i.changedSince() || i.migratedSince()) {
				i.Trust = max(i.Trust, MayBeLost)
			}
		}
	}
	m.state = *b
	m.backup = nil
	m.expose()
}
