package rebuild

import (
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/wire"
)

const (
	blockBytes = wire.SumPage
	// rangeBytes is how much of a stripe is held at a time: one request's worth, so that applications wait for
	// milliseconds.
	rangeBytes = wire.BulkMax
)

// blockMap is what one copy holds in a range. Blocks behind its end are holes, and without digests only the kinds are
// known.
type blockMap struct {
	kinds   []wire.BlockKind
	digests []uint64
	// syncing says that the copy is no source.
	syncing bool
}

func (m blockMap) at(i int) (kind wire.BlockKind, digest uint64) {
	if i < len(m.kinds) {
		kind = m.kinds[i]
	}
	if i < len(m.digests) {
		digest = m.digests[i]
	}
	return kind, digest
}

// fix is blocks [first, end) of a range, which copy to takes from copy from.
type fix struct {
	from, to, first, end int
	// hole says that the source has none of these blocks; damaged, that the target's are damaged.
	hole, damaged bool
}

// noSource is fix.from for blocks that are damaged in all sources.
const noSource = -1

// diff returns what makes the copies equal, as far as the first one reaches. For each block the first sound source wins.
func diff(copies []blockMap) (fixes []fix) {
	for to, target := range copies {
		for i := range copies[0].kinds {
			kind, digest := target.at(i)
			f := fix{to: to, first: i, end: i + 1, damaged: kind == wire.BlockDamaged}
			f.from = slices.IndexFunc(copies, func(m blockMap) bool {
				kind, _ := m.at(i)
				return !m.syncing && kind != wire.BlockDamaged
			})
			if f.from != noSource {
				wantKind, want := copies[f.from].at(i)
				// Whether zeros take space is the host's choice, and no difference between copies in sync.
				f.hole = wantKind == wire.BlockHole
				if !f.damaged && digest == want && (kind == wantKind || !target.syncing) {
					continue
				}
			}
			if n := len(fixes) - 1; n >= 0 && fixes[n] == (fix{f.from, to, fixes[n].first, i, f.hole, f.damaged}) {
				fixes[n].end++
			} else {
				fixes = append(fixes, f)
			}
		}
	}
	return fixes
}

// extent is the bytes of the fix in an object, for a range that begins at start.
func (f fix) extent(start uint64) extent.Extent {
	return extent.Extent{Start: start + uint64(f.first)*blockBytes, End: start + uint64(f.end)*blockBytes}
}
