package model

import (
	"maps"
	"slices"
	"strings"
)

// SetID are the set-user-ID and set-group-ID bits of a mode.
const SetID = 0o6000

// Trust says how much is promised of an inode's data.
type Trust int

const (
	// Sound data must be readable once no host is out.
	Sound Trust = iota
	// MayBeLost data is right or gives an error.
	MayBeLost
	// Unspecified data may be anything, as that of a file that a restore has spliced.
	Unspecified
)

// File is what all trees know alike of one file.
type File struct {
	// ID is the file system's name for the file, which the model does not interpret.
	ID string
	// These count events, so that two trees can tell whether any lies between them.
	changes, migrations, removals int
}

// Inode is a file or directory as one tree has it.
type Inode struct {
	*File
	Directory   bool
	Mode, Owner uint32
	Content     Content
	// Survives is how many failures the file's layout survives.
	Survives int
	Trust    Trust

	// frozen is File as it was when this inode was copied for a snapshot or a backup.
	frozen File
	// mayBePurged is for an inode in the trash.
	mayBePurged bool
}

// Tree has inodes by path. Paths have no leading slash, and the root is left out.
type Tree map[string]*Inode

// Paths returns the paths whose inodes keep accepts, in order.
func (t Tree) Paths(keep func(*Inode) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t)), func(path string) bool { return !keep(t[path]) })
}

// Links counts the names of an inode.
func (t Tree) Links(of *Inode) int { return len(t.Paths(func(i *Inode) bool { return i == of })) }

// Owned counts the inodes of an owner.
func (t Tree) Owned(owner uint32) int {
	owned := map[*Inode]bool{}
	for _, i := range t {
		if i.Owner == owner {
			owned[i] = true
		}
	}
	return len(owned)
}

// copied copies each inode once, so that hard links stay links.
func (t Tree) copied(copyOf func(*Inode) *Inode) Tree {
	out := Tree{}
	copies := map[*Inode]*Inode{}
	for path, i := range t {
		if copies[i] == nil {
			copies[i] = copyOf(i)
		}
		out[path] = copies[i]
	}
	return out
}

func clone(i *Inode) *Inode { return new(*i) }

func freeze(i *Inode) *Inode {
	c := clone(i)
	c.frozen = *i.File
	return c
}

// Snapshot is the live tree as it was.
type Snapshot struct {
	Name string
	Tree Tree
	// Gone says that it was destroyed, and that a restore has brought its name back. Its files may give errors.
	Gone bool
}

// state is what the MDT stores, and what a backup has of it.
type state struct {
	Live Tree
	// Trash has the files that have lost their last name, while TrashEnabled.
	Trash     []*Inode
	Snapshots []*Snapshot
}

// Model is a file system and what has befallen it.
type Model struct {
	state
	TrashEnabled bool

	backup   *state
	failures map[string]Failure // by host
	limited  map[uint32]bool    // owners with a quota limit
}

// New returns the model of an empty file system.
func New(trashEnabled bool) *Model {
	return &Model{state: state{Live: Tree{}}, TrashEnabled: trashEnabled, failures: map[string]Failure{}, limited: map[uint32]bool{}}
}

// Create adds an inode that was just made.
func (m *Model) Create(path string, i *Inode) {
	m.Live[path] = i
	m.expose()
}

// Change gives a live file other content.
func (m *Model) Change(i *Inode, c Content) {
	i.Content = c
	i.changes++
}

// Link gives the inode at one path a second one.
func (m *Model) Link(from, to string) { m.Live[to] = m.Live[from] }

// Unlink removes the name of a file.
func (m *Model) Unlink(path string) {
	i := m.Live[path]
	delete(m.Live, path)
	if m.Live.Links(i) > 0 {
		return
	}
	i.removals++
	if m.TrashEnabled {
		m.Trash = append(m.Trash, i)
		m.expose()
	}
}

// Rename moves a file, or a directory with its contents. It replaces a file at the new path.
func (m *Model) Rename(from, to string) {
	if m.Live[from] == m.Live[to] { // POSIX: two names of one file both stay.
		return
	}
	if m.Live[to] != nil {
		m.Unlink(to)
	}
	for path, i := range maps.Clone(m.Live) {
		if path == from || strings.HasPrefix(path, from+"/") {
			delete(m.Live, path)
			m.Live[to+path[len(from):]] = i
		}
	}
}

// Migrate notes that a live file has new objects, which survive so many failures. Snapshots keep the old ones.
func (m *Model) Migrate(i *Inode, survives int) {
	i.Survives = survives
	i.migrations++
	m.expose()
}

// Remirror notes that a live file has got or lost a mirror. Its snapshots lose a mirror with it.
func (m *Model) Remirror(live *Inode, survives int) {
	live.Survives = survives
	for i := range m.inodes {
		if i.File == live.File {
			i.Survives = min(i.Survives, survives)
		}
	}
	m.expose()
}

// TakeFromTrash removes an entry of the trash. With a path it is restored there, and without it is purged.
func (m *Model) TakeFromTrash(i *Inode, path string) {
	m.Trash = slices.DeleteFunc(m.Trash, func(other *Inode) bool { return other == i })
	i.mayBePurged = false
	if path != "" {
		m.Live[path] = i
	}
}

// MayHaveLeftTrash reports whether an entry may have been purged without a command.
func (i *Inode) MayHaveLeftTrash() bool { return i.mayBePurged || i.Trust != Sound }

// MakeSnapshot adds a snapshot.
func (m *Model) MakeSnapshot(name string) {
	tree := m.Live.copied(freeze)
	m.Snapshots = append(m.Snapshots, &Snapshot{Name: name, Tree: tree})
}

// DestroySnapshot removes a snapshot.
func (m *Model) DestroySnapshot(name string) {
	m.Snapshots = slices.DeleteFunc(m.Snapshots, func(s *Snapshot) bool { return s.Name == name })
	m.expose()
}

// inodes yields those of the live tree, the trash, the snapshots and the backup. An inode with several names comes several times.
func (m *Model) inodes(yield func(*Inode) bool) {
	all := m.state.inodes()
	if m.backup != nil {
		all = append(all, m.backup.inodes()...)
	}
	slices.Values(all)(yield)
}

func (s *state) inodes() []*Inode {
	all := slices.AppendSeq(slices.Clone(s.Trash), maps.Values(s.Live))
	for _, snapshot := range s.Snapshots {
		all = slices.AppendSeq(all, maps.Values(snapshot.Tree))
	}
	return all
}
