package mdt

import (
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// Tables are the indices of the MDT's tables among the device's.
type Tables struct {
	Inode, Dirent, Xattr, Orphan, Sequence, Usage, Changelog, ChangelogUsers, Data, Scrub, Suspects, Heal, Trash store.Table

	OSTIndex, Shapes store.Table
	// Snapshots is the first of the tables of package history.
	Snapshots store.Table
}

// Specs are the tables that an MDT keeps on its device, in the order of the fields of Tables.
func Specs() []store.Spec {
	return append([]store.Spec{
		{Name: "inode", Merger: record.InodeMerger{}, Ascending: true},
		{Name: "dirent", Scattered: true},
		{Name: "xattr"},
		{Name: "orphan"},
		{Name: "sequence", Merger: record.UseMerger{}},
		{Name: "usage", Merger: quota.UsageMerger{}},
		{Name: "changelog", Ascending: true},
		{Name: "changelog_users"},
		{Name: "data", Ascending: true},
		scrub.Spec(),
		{Name: "suspects"},
		{Name: "heal_queue"},
		{Name: "trash", Ascending: true},
		{Name: "ost_index", Ascending: true},
		{Name: "shapes", Merger: record.ShapeMerger{}},
	}, history.Specs()...)
}

// TablesAt says that the device's specs hold those of Specs from index first on.
func TablesAt(first store.Table) Tables {
	return Tables{Inode: first, Dirent: first + 1, Xattr: first + 2, Orphan: first + 3, Sequence: first + 4, Usage: first + 5,
		Changelog: first + 6, ChangelogUsers: first + 7, Data: first + 8, Scrub: first + 9, Suspects: first + 10, Heal: first + 11, Trash: first + 12,
		OSTIndex: first + 13, Shapes: first + 14, Snapshots: first + 15}
}
