package fid

// An alias names an inode or an object as a snapshot has it. To a client it is another file, with its own inode number,
// locks and caches.

// Slot is the part of a FID that names a snapshot: bits 37 to 44 of the sequence, counted from SeqRoot.
type Slot uint8

// The slots that are not those of a snapshot.
const (
	// SlotLive is that of the file system as it is now.
	SlotLive Slot = 0
	// SlotList is that of a directory's subdirectory SnapshotsName.
	SlotList Slot = 255
)

// SnapshotsName is the unlisted subdirectory that shows a directory's snapshots.
const SnapshotsName = ".snapshots"

const slotShift = 37

// SeqLiveLast is the last sequence of SlotLive.
const SeqLiveLast = SeqRoot + 1<<slotShift - 1

// Slot is the slot of f.
func (f FID) Slot() Slot {
	if f.Seq < SeqRoot || f.Seq >= SeqLast {
		return SlotLive
	}
	return Slot((f.Seq - SeqRoot) >> slotShift)
}

// IsAlias reports whether f is not in SlotLive.
func (f FID) IsAlias() bool { return f.Slot() != SlotLive }

// InSlot is the FID of the same inode in a slot.
func (f FID) InSlot(s Slot) FID {
	f.Seq -= Seq(f.Slot()) << slotShift
	f.Seq += Seq(s) << slotShift
	return f
}

// Live is f in SlotLive.
func (f FID) Live() FID { return f.InSlot(SlotLive) }

// Epoch numbers the snapshots of a file system from 1 on, and never repeats. It is the upper 24 bits of an object's group.
type Epoch uint32

// MaxEpoch is the last epoch.
const MaxEpoch Epoch = 1<<24 - 1

const epochShift = 8

// Epoch is that of the snapshot in which o lies, or 0 for a live object.
func (o ObjectID) Epoch() Epoch { return Epoch(o.Group >> epochShift) }

// At is the same object in the snapshot of an epoch, or the live one for 0.
func (o ObjectID) At(e Epoch) ObjectID {
	o.Group = uint32(e)<<epochShift | o.Group&(1<<epochShift-1)
	return o
}
