package bench

// The rows of data.
const (
	streamWrite    = "stream-write"
	streamRead     = "stream-read"
	randRead       = "rand-read"
	randWrite      = "rand-write"
	hardWrite      = "hard-write"
	easyWrite      = "easy-write"
	nearStreamRead = "near-stream-read"
	nearRandRead   = "near-rand-read"
)

// The rows that need two mounts.
const (
	shareHandOver = "share-handover"
	shareCreate   = "share-create"
	shareRead     = "share-read"
	shareUnlink   = "share-unlink"
	shareRecords  = "share-records"
	treeUntar     = "tree-untar"
	treeRead      = "tree-read"
	treeReread    = "tree-reread"
	treeRemove    = "tree-remove"
)

// rowGroup names rows that are printed together, and that --only can select together.
type rowGroup string

const (
	oneClientRows rowGroup = "one-client"
	sharingRows   rowGroup = "sharing"
	treeRows      rowGroup = "tree"
	sameHostRows  rowGroup = "same-host" // short-circuit reads, of strake only
)

func (g rowGroup) needsTwoMounts() bool { return g == sharingRows || g == treeRows }

// peerRow is one figure that strake is compared in. A bar of 0 is none.
type peerRow struct {
	name, unit string
	group      rowGroup
	bar        float64 // the least ratio of strake's rate to that of a mounted MooseFS
	cpuBar     float64 // the least ratio of the machine's CPU time for MooseFS to that for strake
	base       string  // another row of strake that this one is compared with
	baseBar    float64
}

func peerRows() []peerRow {
	var rows []peerRow
	for _, name := range []string{"create-1", "create-16", "mkdir-1", "mkdir-16", "stat-1", "stat-16", "read-1", "read-16", "unlink-1", "unlink-16"} {
		rows = append(rows, peerRow{name: name, unit: inOps, group: oneClientRows})
	}
	return append(rows, []peerRow{
		{name: streamWrite, unit: inMiB, group: oneClientRows},
		{name: streamRead, unit: inMiB, group: oneClientRows, bar: 1.5},
		{name: randRead, unit: inOps, group: oneClientRows, bar: 1.3},
		{name: randWrite, unit: inOps, group: oneClientRows},
		{name: "small-create", unit: inOps, group: oneClientRows},
		{name: "small-read", unit: inOps, group: oneClientRows},
		{name: "small-unlink", unit: inOps, group: oneClientRows},
		{name: hardWrite, unit: inMiB, group: oneClientRows, base: easyWrite, baseBar: 0.5},
		{name: easyWrite, unit: inMiB, group: oneClientRows},
		{name: "ls", unit: inOps, group: oneClientRows},

		{name: shareHandOver, unit: inOps, group: sharingRows, bar: 1},
		{name: shareCreate, unit: inOps, group: sharingRows, bar: 2},
		{name: shareRead, unit: inOps, group: sharingRows, bar: 1.5},
		{name: shareUnlink, unit: inOps, group: sharingRows, bar: 1},
		{name: shareRecords, unit: inOps, group: sharingRows, bar: 1.2},

		{name: treeUntar, unit: inOps, group: treeRows, bar: 2, cpuBar: 1},
		{name: treeRead, unit: inOps, group: treeRows, bar: 2, cpuBar: 1},
		{name: treeReread, unit: inOps, group: treeRows, bar: 2, cpuBar: 1},
		{name: treeRemove, unit: inOps, group: treeRows, bar: 1, cpuBar: 1},

		{name: nearStreamRead, unit: inMiB, group: sameHostRows, base: streamRead},
		{name: nearRandRead, unit: inOps, group: sameHostRows, base: randRead},
	}...)
}
