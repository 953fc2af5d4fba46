package model

import "slices"

// This file has the file systems and operations that the model runs.

const (
	mdtCount    = 3
	coordinator = 0
	// A scenario has crossCount cross operations, and then one that is local to an MDT.
	crossCount = 2
	localOp    = crossCount
)

// key names a record: a directory entry, a link count or a directory's parent.
type key int8

// The directories a, c and d and the file f are on MDT 1, and the directory b and the file g on MDT 2.
const (
	entryRootA key = iota
	entryRootB
	entryAX
	entryAY
	linksOfF
	parentOfA
	parentOfC
	parentOfD
	entryBX
	entryBY
	linksOfG
	parentOfB
	keyCount
)

func (k key) mdt() int {
	switch {
	case k < entryAX:
		return 0
	case k < entryBX:
		return 1
	}
	return 2
}

// The inodes, as values of entries and parents.
const (
	none int8 = iota
	root
	dirA
	dirB
	dirC
	dirD
	fileF
	fileG
	fileOnMDT0
)

type records [keyCount]int8

// access is what an operation does with one record.
type access struct {
	key      key
	kind     accessKind
	from, to int8
}

type accessKind int8

const (
	replaces accessKind = iota // expects from, and stores to
	adds                       // adds to, which must not happen twice
	walks                      // expects from, without a lock: the search for a cycle
)

func replace(k key, from, to int8) access { return access{key: k, kind: replaces, from: from, to: to} }
func add(k key, n int8) access            { return access{key: k, kind: adds, to: n} }
func walk(k key, parent int8) access      { return access{key: k, kind: walks, from: parent} }

type operation []access

// everywhere stands for all MDTs in allowedOn and applyOn.
const everywhere = -1

func (a access) isOn(mdt int) bool { return mdt == everywhere || a.key.mdt() == mdt }

func (o operation) involves(mdt int) bool {
	return slices.ContainsFunc(o, func(a access) bool { return a.isOn(mdt) })
}

func (o operation) locks(k key) bool {
	return slices.ContainsFunc(o, func(a access) bool { return a.key == k && a.kind != walks })
}

func (o operation) sharesRecord(other operation) bool {
	return slices.ContainsFunc(o, func(a access) bool { return a.kind != walks && other.locks(a.key) })
}

func (o operation) movesDirectory() bool {
	return slices.ContainsFunc(o, func(a access) bool { return a.kind == walks })
}

func (o operation) allowedOn(mdt int, r *records) bool {
	return !slices.ContainsFunc(o, func(a access) bool { return a.isOn(mdt) && a.kind != adds && r[a.key] != a.from })
}

func (o operation) applyOn(mdt int, r *records) {
	for _, a := range o {
		switch {
		case !a.isOn(mdt):
		case a.kind == replaces:
			r[a.key] = a.to
		case a.kind == adds:
			r[a.key] += a.to
		}
	}
}

// scenario is a file system with operations. Run one at a time in any order, they keep link counts right and make no cycle.
type scenario struct {
	name  string
	start records
	ops   [crossCount + 1]operation
}

func scenarios() []scenario {
	return []scenario{{
		name:  "a new file is renamed and linked",
		start: records{},
		ops: [...]operation{
			{replace(entryAX, fileF, none), replace(entryBX, none, fileF)},
			{replace(entryAX, fileF, fileF), add(linksOfF, 1), replace(entryBX, none, fileF)},
			{replace(entryAX, none, fileF), add(linksOfF, 1)},
		},
	}, {
		name:  "a rename over a file, an unrelated link, and a use of the old name",
		start: records{entryAX: fileF, linksOfF: 1, entryBX: fileG, linksOfG: 1, entryAY: dirC},
		ops: [...]operation{
			{replace(entryAX, fileF, none), replace(entryBX, fileG, fileF), add(linksOfG, -1)},
			{add(linksOfF, 1), replace(entryBY, none, fileF)},
			{replace(entryAY, dirC, none), replace(entryAX, none, dirC)},
		},
	}, {
		name:  "a local move and a cross move would close a cycle",
		start: records{entryAX: dirC, entryAY: dirD, parentOfC: dirA, parentOfD: dirA, parentOfB: dirD, entryBY: fileF, linksOfF: 1},
		ops: [...]operation{
			{replace(entryAX, dirC, none), replace(entryBX, none, dirC), replace(parentOfC, dirA, dirB), walk(parentOfB, dirD), walk(parentOfD, dirA)},
			{replace(entryBY, fileF, none), add(linksOfF, -1)},
			{replace(entryAY, dirD, none), replace(parentOfD, dirA, dirC), walk(parentOfC, dirA)},
		},
	}, {
		name:  "two directories of the root move into each other",
		start: records{entryRootA: dirA, entryRootB: dirB, parentOfA: root, parentOfB: root},
		ops: [...]operation{
			{replace(entryRootA, dirA, none), replace(entryBX, none, dirA), replace(parentOfA, root, dirB), walk(parentOfB, root)},
			{replace(entryRootB, dirB, none), replace(entryAX, none, dirB), replace(parentOfB, root, dirA), walk(parentOfA, root)},
			{replace(entryRootA, none, fileOnMDT0)},
		},
	}}
}
