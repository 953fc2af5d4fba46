package wire

// BlockKind is what HEAL tells of one SumPage of an object.
type BlockKind = byte

// The kinds of blocks.
const (
	// BlockHole is zeros that take no space.
	BlockHole BlockKind = iota
	// BlockData is any other block that is not known to be damaged.
	BlockData
	// BlockDamaged cannot be read, or does not match its checksum.
	BlockDamaged
)
