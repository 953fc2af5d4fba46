package layout

import (
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// OSTIndex is an OST's index in its file system, from 0.
type OSTIndex uint32

// StripeIndex is a stripe's place in its component, from 0.
type StripeIndex uint32

// Pattern is how the bytes of a component go round its stripes.
type Pattern uint32

// Patterns.
const (
	RAID0 Pattern = 1
	// OnMDT keeps the component's bytes with the inode: the first one's alone, at most MaxOnMDT. It has no stripes, and its
	// StripeSize is its length.
	OnMDT Pattern = 0x100
	// Overstriped, with RAID0, lets several stripes of a component lie on one OST.
	Overstriped Pattern = 0x200
)

// Flags of a component.
type Flags uint32

// Component flags, with the values of the field's tools.
const (
	FlagStale       Flags = 0x1
	FlagPreferRead  Flags = 0x2
	FlagPreferWrite Flags = 0x4
	FlagOffline     Flags = 0x8
	// FlagInit says that the component has objects.
	FlagInit   Flags = 0x10
	FlagNoSync Flags = 0x20
	// FlagExtension marks a reserve of the component before it: see Stretch.
	FlagExtension Flags = 0x40
	// FlagsOfUsers are those that a file's owner may change.
	FlagsOfUsers = FlagPreferRead | FlagPreferWrite
)

// Bounds and defaults. StripeSizeDefault is the field's present default. MaxStripes bounds a layout's record to well
// under one frame; MaxObjectSize keeps every object's size below what a local ext4 holds (16 TiB).
const (
	MinStripeSize     = 64 << 10
	MaxStripeSize     = 4 << 30
	StripeSizeDefault = 4 << 20
	MaxStripes        = 2000
	MaxComponents     = 32
	MaxPoolName       = 15
	MaxObjectSize     = 16<<40 - 4096
	// CountAll as a StripeCount means one stripe on every OST.
	CountAll = ^uint32(0)
	// PerOSTMax bounds the stripes that an overstriped component can ask for on every OST: counts of -1 to -PerOSTMax.
	PerOSTMax = 32
	// MaxOnMDT is the most that a component on the MDT can hold. Its bytes share a database and its commits with the names.
	MaxOnMDT = 1 << 20
	// OffsetAny as a StripeOffset leaves the first OST to the MDT.
	OffsetAny int32 = -1
)

// Stripe is one object of a component.
type Stripe struct {
	OST    OSTIndex
	Object fid.ObjectID
}

// Component is a range of a file's bytes and how they are striped.
type Component struct {
	ID           uint32
	Flags        Flags
	Extent       extent.Extent
	Pattern      Pattern
	StripeSize   uint64
	StripeCount  uint32
	StripeOffset int32
	Pool         string
	// Wanted lists the OSTs asked for in a template (lfs setstripe -o), in stripe order; empty leaves them to the MDT.
	Wanted []OSTIndex
	// Stripes holds the objects in stripe order; empty in a template and in a component not initialised yet. Of a mirrored component these are
	// the primaries alone: see Objects.
	Stripes []Stripe
	// Mirrors are in order of ID. Without any a file has one copy, and a template leaves the number to the directory or the file system.
	Mirrors []Mirror
	// Copies are all objects of a component with Mirrors, in order of stripe and then of OST. A degraded stripe has fewer than there are mirrors.
	Copies []Copy
	// Code, unless it is zero, has the mirrors replaced by parity once the file is cold. Seal is nil while the component may be written.
	Code Code
	Seal *Seal
}

// Layout is a file's layout, or a folder's default one (a template). The zero Layout says nothing: the file system's
// default applies.
type Layout struct {
	// Gen grows with every change of the layout.
	Gen        uint32
	Components []Component
	// Unsettled says that the copies that are in sync may differ, in bytes that no fsync has covered. Only such a file's copies are written.
	Unsettled bool
	// ColdSince is when a file with a code was last settled, in seconds since 1970.
	ColdSince uint32
}

// IsZero reports whether the layout says nothing.
func (l *Layout) IsZero() bool { return len(l.Components) == 0 }

// Plain returns a template of one component.
func Plain(count uint32, size uint64) Layout {
	return Layout{Components: []Component{{
		ID: 1, Extent: extent.Extent{End: extent.EOF}, Pattern: RAID0,
		StripeSize: size, StripeCount: count, StripeOffset: OffsetAny,
	}}}
}

// Clone returns a copy that shares no memory.
func (l *Layout) Clone() Layout {
	c := Layout{Gen: l.Gen, Components: slices.Clone(l.Components), Unsettled: l.Unsettled, ColdSince: l.ColdSince}
	for i := range c.Components {
		c.Components[i].Stripes = slices.Clone(c.Components[i].Stripes)
		c.Components[i].Wanted = slices.Clone(c.Components[i].Wanted)
		c.Components[i].Mirrors = slices.Clone(c.Components[i].Mirrors)
		c.Components[i].Copies = slices.Clone(c.Components[i].Copies)
		c.Components[i].Seal = c.Components[i].Seal.clone()
	}
	return c
}

// Check refuses a layout that breaks an invariant or a bound, with a sentence that says which.
func (l *Layout) Check() error {
	if len(l.Components) > MaxComponents {
		return status.Errorf(status.Invalid, "layout: %d components, at most %d", len(l.Components), MaxComponents)
	}
	var end uint64
	for i := range l.Components {
		c := &l.Components[i]
		if c.Extent.Start != end || c.Extent.Empty() {
			return status.Errorf(status.Invalid, "layout: component %d is [%d, %d), must start at %d", i, c.Extent.Start, c.Extent.End, end)
		}
		end = c.Extent.End
		if end != extent.EOF && end%MinStripeSize != 0 {
			return status.Errorf(status.Invalid, "layout: component %d ends at %d, must be a multiple of %d", i, end, MinStripeSize)
		}
		if c.Pattern == OnMDT && i > 0 {
			return status.Errorf(status.Invalid, "layout: component %d is on the MDT: only the first one can be", i)
		}
		if err := c.check(); err != nil {
			return err
		}
		if err := c.checkMirrors(); err != nil {
			return err
		}
		if err := c.checkCode(); err != nil {
			return err
		}
		if c.Flags&FlagExtension != 0 {
			if err := l.checkReserve(i); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Component) check() error {
	switch {
	case c.Pattern != RAID0 && c.Pattern != OnMDT && c.Pattern != RAID0|Overstriped:
		return status.Errorf(status.NotSupport, "layout: pattern 0x%x is not known", uint32(c.Pattern))
	case c.Pattern == OnMDT:
		return c.checkOnMDT()
	case c.StripeSize != 0 && (c.StripeSize%MinStripeSize != 0 || c.StripeSize > MaxStripeSize):
		return status.Errorf(status.Invalid, "layout: stripe size %d, must be a multiple of %d and at most %d", c.StripeSize, MinStripeSize, uint64(MaxStripeSize))
	case c.StripeCount > MaxStripes && c.PerOST() == 0:
		return status.Errorf(status.Invalid, "layout: %d stripes, at most %d", c.StripeCount, MaxStripes)
	case len(c.Pool) > MaxPoolName:
		return status.Errorf(status.Invalid, "layout: pool name of %d bytes, at most %d", len(c.Pool), MaxPoolName)
	case len(c.Wanted) > MaxStripes:
		return status.Errorf(status.Invalid, "layout: %d OSTs named, at most %d", len(c.Wanted), MaxStripes)
	case len(c.Stripes) != 0 && (len(c.Stripes) != int(c.StripeCount) || c.StripeSize == 0):
		return status.Errorf(status.Invalid, "layout: %d objects for %d stripes of %d bytes", len(c.Stripes), c.StripeCount, c.StripeSize)
	}
	return nil
}

// checkOnMDT refuses a component on the MDT that is too large, or wishes for objects.
func (c *Component) checkOnMDT() error {
	switch {
	case c.Extent.End > MaxOnMDT:
		return status.Errorf(status.Invalid, "layout: a component of %d bytes on the MDT, at most %d", c.Extent.End, MaxOnMDT)
	case c.StripeCount != 0 || len(c.Stripes)+len(c.Wanted) != 0 || c.Pool != "" || c.StripeSize != 0 && c.StripeSize != c.Extent.End:
		return status.Errorf(status.Invalid, "layout: a component on the MDT has no stripes, no OSTs and no pool")
	case c.Flags&FlagExtension != 0:
		return status.Errorf(status.Invalid, "layout: a component on the MDT is no extension, and cannot be extended")
	}
	return nil
}

// PerOST is how many stripes the component wishes on every OST; 0 if StripeCount says how many it wishes in all.
func (c *Component) PerOST() uint32 {
	n := -c.StripeCount
	if n == 1 || c.Pattern&Overstriped != 0 && n-1 < PerOSTMax {
		return n
	}
	return 0
}

// OnMDT is how many bytes from a file's start on lie on the MDT, 0 for a file that has them all on OSTs.
func (l *Layout) OnMDT() uint64 {
	if len(l.Components) > 0 && l.Components[0].Pattern == OnMDT {
		return l.Components[0].Extent.End
	}
	return 0
}

// At returns the component that covers a byte offset, nil if none does. It may not be initialised.
func (l *Layout) At(offset uint64) *Component {
	for i := range l.Components {
		if c := &l.Components[i]; offset >= c.Extent.Start && offset < c.Extent.End {
			return c
		}
	}
	return nil
}
