package space

// Account is the space of one target, in bytes. Targets on one disk have the same. With Total 0 it is unknown.
type Account struct {
	// Total, Free and Avail are as statfs gives them. Free includes the reserve.
	Total, Free, Avail uint64
	// Purgeable is an estimate. It is 0 unless some target IsWorthASurvey.
	Purgeable uint64
}

func (a Account) taken() uint64 { return a.Total - min(a.Free, a.Total) }

// Usable is the size without the reserve.
func (a Account) Usable() uint64 { return a.taken() + a.Avail }

// Used is what no purge of the trash would free.
func (a Account) Used() uint64 { return a.taken() - min(a.Purgeable, a.taken()) }

// Obtainable is what writers can get, at once or from the trash.
func (a Account) Obtainable() uint64 { return a.Usable() - a.Used() }

// UsedPercent is how full the target is, as df counts it.
func (a Account) UsedPercent() float64 {
	return 100 * float64(a.Used()) / float64(max(a.Usable(), 1))
}

// An OST is full below 0.1 % of its size, and not full again above 0.2 %: reserved_mb_low and reserved_mb_high of Lustre. These are the
// least levels, below which not one full-size request of every client fits.
const (
	leastFullBytes = 16 << 20
	leastRoomBytes = 32 << 20
)

// IsFull reports whether an OST takes no new files. wasFull is the last answer.
func (a Account) IsFull(wasFull bool) bool {
	if wasFull {
		return a.Avail < max(a.Total/500, leastRoomBytes)
	}
	return a.Avail < max(a.Total/1000, leastFullBytes)
}

// Fits reports whether a file's object can grow by so many bytes without a purge.
func (a Account) Fits(bytes uint64) bool { return a.Avail >= bytes+leastRoomBytes }

// TrashHeadroom is what the trash leaves available on an OST. It is above the level of IsFull, and it is all that protects the writers of
// an OSS which is too old to ask for room.
func (a Account) TrashHeadroom() uint64 { return max(a.Total/100, 40<<20) }

// copyHeadroom is what new copies leave on an OST. Without it the loss of one disk would fill the others, and stop all applications.
func (a Account) copyHeadroom() uint64 { return leastFullBytes + min(a.Usable()/20, 64<<30) }

// TakesCopies reports whether copies of so many bytes leave an OST its headroom. One of unknown size takes any.
func (a Account) TakesCopies(bytes uint64) bool {
	return a.Total == 0 || a.Obtainable() >= a.copyHeadroom()+bytes
}

// IsTight reports whether an OST is so near that headroom that no new copy is planned for it.
func (a Account) IsTight() bool { return !a.TakesCopies(a.copyHeadroom() / 4) }

// Level says how urgent erasure coding is for an OST.
type Level uint8

// The levels, in the order of their urgency.
const (
	Ample Level = iota
	// Short has files coded before ec_delay has passed.
	Short
	// Scarce also has new components wait for that.
	Scarce
)

// Level is Short below a fifth of the space, and Scarce below a tenth. An OST tells its space only every few seconds, so it is Scarce too
// if writers could fill it meanwhile, unless it is still half empty.
func (a Account) Level() Level {
	const fillsAtOnce = 2 << 30
	usable := a.Usable()
	switch {
	case a.Obtainable() < max(usable/10, min(usable/2, fillsAtOnce)):
		return Scarce
	case a.Obtainable() < usable/5:
		return Short
	}
	return Ample
}

// IsWorthASurvey reports whether a decision may depend on Purgeable, which takes a scan of the trash to find out. It holds somewhat before
// the first level is reached, so that the figure is there by then.
func (a Account) IsWorthASurvey() bool {
	a.Purgeable = 0
	return a.Avail < a.Total/4 || a.Level() != Ample || a.IsTight()
}
