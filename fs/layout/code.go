package layout

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
)

// The bounds of a Code.
const (
	MinCodeData   = 2
	MaxCodeData   = 16
	MaxCodeParity = MaxMirrors - 1
	// MaxShards is the most objects of one Set.
	MaxShards = MaxCodeData + MaxCodeParity
)

// Code is the geometry of an erasure code: each Data stripes get Parity objects. The zero value asks for none.
type Code struct{ Data, Parity uint8 }

// ParseCode reads K+M. Errors are of kind Invalid.
func ParseCode(text string) (Code, error) {
	left, right, _ := strings.Cut(text, "+")
	data, errData := strconv.ParseUint(left, 10, 8)
	parity, errParity := strconv.ParseUint(right, 10, 8)
	c := Code{Data: uint8(data), Parity: uint8(parity)}
	if errData != nil || errParity != nil || !c.valid() {
		return Code{}, status.Errorf(status.Invalid, "%q is no erasure code: write K+M, with K from %d to %d and M from 1 to %d, such as 4+2",
			text, MinCodeData, MaxCodeData, MaxCodeParity)
	}
	return c, nil
}

func (c Code) valid() bool {
	return c.Data >= MinCodeData && c.Data <= MaxCodeData && c.Parity >= 1 && c.Parity <= MaxCodeParity
}

// IsZero reports whether no code is asked for.
func (c Code) IsZero() bool { return c == Code{} }

// String is K+M.
func (c Code) String() string { return fmt.Sprintf("%d+%d", c.Data, c.Parity) }

// Domains is how many failure domains the code needs.
func (c Code) Domains() int { return int(c.Data + c.Parity) }

// Seal is the state of a component whose data must not change: it is coded, or about to be.
type Seal struct {
	// Gen is the generation that has sealed the component. It is the layout fence of its objects for as long as the seal lasts.
	Gen uint32
	// Coded says that the parity is complete, and that each stripe has one copy left. Shards and MtimeNs are set from then on.
	Coded   bool
	Shards  []Shard
	MtimeNs int64
	// Objects are those that Component.Copies lacks: the parity, whose indices follow those of the stripes, and copies that are being
	// filled. They are InSync or Syncing, in order of index and then of OST.
	Objects []Copy
}

// Shard describes the data of one stripe of a coded component.
type Shard struct {
	// Length is the object's size in bytes, and Blocks the blocks of 512 bytes that it took when it was coded.
	Length, Blocks uint64
	// Lost says that the stripe's object is missing or short, and must not be read.
	Lost bool
}

func (s *Seal) clone() *Seal {
	if s == nil {
		return nil
	}
	c := *s
	c.Shards = slices.Clone(s.Shards)
	c.Objects = slices.Clone(s.Objects)
	return &c
}

// Coded reports whether parity protects the component, in place of its mirrors.
func (c *Component) Coded() bool { return c.Seal != nil && c.Seal.Coded }

// AwaitsCoding reports whether the component has objects that are to be coded, and are not.
func (c *Component) AwaitsCoding() bool { return !c.Code.IsZero() && len(c.Stripes) > 0 && !c.Coded() }

// Set is the stripes of a component that share parity objects. Its shards are its stripes and then its parity, numbered from 0.
type Set struct {
	// Code is the component's, but the last set has fewer stripes if their number is no multiple of Code.Data.
	Code
	first, firstParity StripeIndex
}

// Index is that of a shard's objects in their component.
func (s Set) Index(shard int) StripeIndex {
	if shard < int(s.Data) {
		return s.first + StripeIndex(shard)
	}
	return s.firstParity + StripeIndex(shard-int(s.Data))
}

// Shard is the inverse of Index.
func (s Set) Shard(index StripeIndex) int {
	if index >= s.firstParity {
		return int(s.Data) + int(index-s.firstParity)
	}
	return int(index - s.first)
}

// SetCount is the number of the component's sets, 0 without a code.
func (c *Component) SetCount() int {
	if c.Code.IsZero() {
		return 0
	}
	return (len(c.Stripes) + int(c.Code.Data) - 1) / int(c.Code.Data)
}

// Set returns one of the component's sets.
func (c *Component) Set(number int) Set {
	first := number * int(c.Code.Data)
	code := Code{Data: uint8(min(int(c.Code.Data), len(c.Stripes)-first)), Parity: c.Code.Parity}
	return Set{Code: code, first: StripeIndex(first), firstParity: StripeIndex(len(c.Stripes) + number*int(c.Code.Parity))}
}

// Sets iterates over the component's sets.
func (c *Component) Sets(yield func(Set) bool) {
	for number := range c.SetCount() {
		if !yield(c.Set(number)) {
			return
		}
	}
}

// SetOf returns the set of a stripe or a parity object. Precondition: the component has a code.
func (c *Component) SetOf(index StripeIndex) Set {
	if c.IsParity(index) {
		return c.Set((int(index) - len(c.Stripes)) / int(c.Code.Parity))
	}
	return c.Set(int(index) / int(c.Code.Data))
}

// IsParity reports whether an index of the component's Objects is that of parity, and not of a stripe.
func (c *Component) IsParity(index StripeIndex) bool { return int(index) >= len(c.Stripes) }

// ShardAt returns the object of a stripe or of parity in a coded component. ok is false if it is lost.
func (c *Component) ShardAt(index StripeIndex) (object Copy, ok bool) {
	if !c.IsParity(index) {
		return c.CopiesOf(index)[0], !c.Seal.Shards[index].Lost
	}
	for _, o := range copiesAt(c.Seal.Objects, index) {
		if o.State == InSync {
			return o, true
		}
	}
	return Copy{Index: index}, false
}

// LengthAt is the size of an object of a coded component. Parity is as long as the longest stripe of its set.
func (c *Component) LengthAt(index StripeIndex) uint64 { return c.shardAt(index).Length }

// BlocksAt is about how many blocks of 512 bytes an object of a coded component takes.
func (c *Component) BlocksAt(index StripeIndex) uint64 { return c.shardAt(index).Blocks }

func (c *Component) shardAt(index StripeIndex) (largest Shard) {
	if !c.IsParity(index) {
		return c.Seal.Shards[index]
	}
	set := c.SetOf(index)
	for _, s := range c.Seal.Shards[set.first:][:set.Data] {
		largest.Length = max(largest.Length, s.Length)
		largest.Blocks = max(largest.Blocks, s.Blocks)
	}
	return largest
}

// CodedVersion stands for the data version of each stripe of a coded component, whose objects may be lost. Its bytes can change only between
// two seals. The factor keeps a sum of such versions from meeting one of objects' versions.
func (c *Component) CodedVersion() uint64 {
	const goldenRatio = 0x9e3779b97f4a7c15
	return uint64(c.Seal.Gen) * goldenRatio >> 16
}

// CodedBlocks returns the blocks of 512 bytes of a coded component's data and of its parity, and zeros for any other component.
func (c *Component) CodedBlocks() (data, parity uint64) {
	if !c.Coded() {
		return 0, 0
	}
	for _, s := range c.Seal.Shards {
		data += s.Blocks
	}
	for set := range c.Sets {
		parity += uint64(set.Parity) * c.BlocksAt(set.firstParity)
	}
	return data, parity
}

// SavedBlocks is how many blocks of 512 bytes the file takes less than as mirrors.
func (l *Layout) SavedBlocks() (saved uint64) {
	for i := range l.Components {
		c := &l.Components[i]
		data, parity := c.CodedBlocks()
		saved += uint64(c.Code.Parity)*data - parity
	}
	return saved
}

// Spares reports whether the component is coded, and the other shards that the layout has are enough to compute one of its objects.
func (c *Component) Spares(object Copy) bool {
	if !c.Coded() {
		return false
	}
	set, others := c.SetOf(object.Index), 0
	for shard := range set.Domains() {
		if o, ok := c.ShardAt(set.Index(shard)); ok && o.Stripe != object.Stripe {
			others++
		}
	}
	return others >= int(set.Data)
}

// lacksShard reports whether a coded component has lost one of its objects.
func (c *Component) lacksShard() bool {
	for index := range StripeIndex(len(c.Stripes) + c.SetCount()*int(c.Code.Parity)) {
		if _, ok := c.ShardAt(index); !ok {
			return true
		}
	}
	return false
}

// Unseal makes the component a mirrored one again, with the copies that it has. Its parity leaves the layout.
func (c *Component) Unseal() { c.Seal = nil }

// Release takes a component's objects from it, so that it reads as zeros.
func (c *Component) Release() {
	c.Stripes = nil
	c.Copies = nil
	c.Seal = nil
	c.Flags &^= FlagInit
	c.StripeOffset = OffsetAny
}

// HasCode reports whether any component asks for a code, so that only clients with wire.FeatureErasure can decode the layout.
func (l *Layout) HasCode() bool { return !l.Code().IsZero() }

// Code is that of the last component that asks for one, and zero if none does.
func (l *Layout) Code() Code {
	for i := len(l.Components) - 1; i >= 0; i-- {
		if c := l.Components[i].Code; !c.IsZero() {
			return c
		}
	}
	return Code{}
}

// AwaitsCoding reports whether any component does.
func (l *Layout) AwaitsCoding() bool {
	for i := range l.Components {
		if l.Components[i].AwaitsCoding() {
			return true
		}
	}
	return false
}

// Sealed gives the components that overlap e and must not be written.
func (l *Layout) Sealed(e extent.Extent) (p Places) {
	for i := range l.Components {
		if c := &l.Components[i]; c.Seal != nil && c.Extent.Overlaps(e) {
			p |= 1 << i
		}
	}
	return p
}

// HasSeal reports whether any component is sealed.
func (l *Layout) HasSeal() bool { return l.Sealed(extent.Extent{End: extent.EOF}) != 0 }

// checkCode refuses a code or a seal that breaks an invariant.
func (c *Component) checkCode() error {
	bad := func(what string) error { return status.Errorf(status.Invalid, "layout: component %d %s", c.ID, what) }
	switch {
	case c.Code.IsZero() && c.Seal == nil:
		return nil
	case !c.Code.valid():
		return bad("has no valid erasure code, but " + c.Code.String())
	case len(c.Mirrors) != int(c.Code.Parity)+1:
		return bad(fmt.Sprintf("has the erasure code %v, which needs exactly %d mirrors", c.Code, c.Code.Parity+1))
	case c.Pattern != RAID0:
		return bad("has an erasure code, and is overstriped")
	case c.Seal == nil:
		return nil
	case len(c.Stripes) == 0:
		return bad("is sealed, and has no objects")
	case c.Seal.Coded && (len(c.Seal.Shards) != len(c.Stripes) || len(c.Copies) != len(c.Stripes)),
		!c.Seal.Coded && len(c.Seal.Shards) > 0:
		return bad("does not have one copy and one length for each coded stripe")
	}
	for i, o := range c.Seal.Objects {
		known := int(o.Index) < len(c.Stripes)+c.SetCount()*int(c.Code.Parity)
		inOrder := i == 0 || compareCopies(c.Seal.Objects[i-1], o) < 0
		codedParity := c.Seal.Coded && c.IsParity(o.Index)
		validState := o.State == Syncing || (o.State == InSync && codedParity)
		if !known || !inOrder || !validState {
			return bad(fmt.Sprintf("has an object on OST %d that is out of order, or of no valid index or state", o.OST))
		}
	}
	return nil
}
