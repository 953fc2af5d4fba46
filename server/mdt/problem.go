package mdt

import (
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd/fsck"
	"github.com/strakefs/strake/store"
)

// ProblemKind is what a record says that cannot be. The texts are what people and scripts read; they never change.
type ProblemKind string

// Kinds of problems. Package server/internal/mdd/fsck says what each one means and how it is repaired.
const (
	ProblemRecord       ProblemKind = fsck.ProblemRecord
	ProblemDangling     ProblemKind = fsck.ProblemDangling
	ProblemEntry        ProblemKind = fsck.ProblemEntry
	ProblemPlace        ProblemKind = fsck.ProblemPlace
	ProblemEntryType    ProblemKind = fsck.ProblemEntryType
	ProblemNoFolder     ProblemKind = fsck.ProblemNoFolder
	ProblemNotFolder    ProblemKind = fsck.ProblemNotFolder
	ProblemLost         ProblemKind = fsck.ProblemLost
	ProblemCircle       ProblemKind = fsck.ProblemCircle
	ProblemNames        ProblemKind = fsck.ProblemNames
	ProblemNlink        ProblemKind = fsck.ProblemNlink
	ProblemEntries      ProblemKind = fsck.ProblemEntries
	ProblemLinks        ProblemKind = fsck.ProblemLinks
	ProblemStamp        ProblemKind = fsck.ProblemStamp
	ProblemOrphan       ProblemKind = fsck.ProblemOrphan
	ProblemXattr        ProblemKind = fsck.ProblemXattr
	ProblemData         ProblemKind = fsck.ProblemData
	ProblemSequence     ProblemKind = fsck.ProblemSequence
	ProblemRoot         ProblemKind = fsck.ProblemRoot
	ProblemUsage        ProblemKind = fsck.ProblemUsage
	ProblemOrphanObject ProblemKind = fsck.ProblemOrphanObject
	ProblemObjectRecord ProblemKind = fsck.ProblemObjectRecord
	ProblemObjectOwner  ProblemKind = fsck.ProblemObjectOwner
	ProblemObjectIDs    ProblemKind = fsck.ProblemObjectIDs
	ProblemSize         ProblemKind = fsck.ProblemSize
	ProblemLog          ProblemKind = fsck.ProblemLog
	ProblemLastUsed     ProblemKind = fsck.ProblemLastUsed
)

// Problem is one thing that is wrong. Two of the same Key are the same.
type Problem struct {
	Kind ProblemKind
	// FID is the inode concerned, zero for a record that tells none.
	FID fid.FID
	// Folder, Name and Cookie are of an entry.
	Folder fid.FID
	Name   string
	Cookie uint64
	// Table and RecordKey are of a record that is bad or too many.
	Table     store.Table
	RecordKey string
	Detail    string
	// Settled is false for what may have changed while it was looked at.
	Settled bool
	// Object is one of an OST, Found what that has of it, for problems between the two.
	Object layout.Stripe
	Found  File
	right  fsck.Figures
}

// Key names the problem.
func (p *Problem) Key() string {
	return fmt.Sprintf("%s %v %v %d %d %q %q", p.Kind, p.FID, p.Folder, p.Cookie, p.Table, p.RecordKey, p.Name)
}

// Structural reports whether mending the problem moves figures of others: it comes before those are set.
func (p *Problem) Structural() bool { return p.internal().Structural() }

func (p *Problem) internal() *fsck.Problem {
	return &fsck.Problem{Kind: string(p.Kind), FID: p.FID, Dir: p.Folder, Name: p.Name, Cookie: p.Cookie, Table: p.Table, RecordKey: p.RecordKey,
		Object: p.Object, Found: fsck.File(p.Found), Right: p.right}
}

// exported gives a checker's result the types of this package.
func exported(found []*fsck.Problem, err error) (problems []*Problem, _ error) {
	for _, p := range found {
		problems = append(problems, &Problem{Kind: ProblemKind(p.Kind), FID: p.FID, Folder: p.Dir, Name: p.Name, Cookie: p.Cookie, Table: p.Table,
			RecordKey: p.RecordKey, Detail: p.Detail, Settled: p.Settled, right: p.Right})
	}
	return problems, err
}
