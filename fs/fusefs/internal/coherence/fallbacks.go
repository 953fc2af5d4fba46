package coherence

import "github.com/strakefs/strake/fs/stats"

// fallback is a slower or stricter way that the mount takes when a wait for the kernel ends without the result.
type fallback uint8

const (
	// fallbackNameByHandle: the directory's lock was not free, so a name was expired without it.
	fallbackNameByHandle fallback = iota
	// fallbackNameRemoved: a name could not be expired, so it was removed from the kernel's cache.
	fallbackNameRemoved
	// fallbackMoveLate: a LOOKUP got its reply before the kernel had followed a renamed directory.
	fallbackMoveLate
	// fallbackSizeDeferred: a request got its reply, although the kernel had not taken the file's size.
	fallbackSizeDeferred
	// fallbackInodeLockBusy: the kernel's size was changed without the inode's lock.
	fallbackInodeLockBusy
	// fallbackReadRefused: a READ failed, because the kernel would have shown zeros behind the end of the file.
	fallbackReadRefused
	// fallbackWriteRefused: a WRITE failed, because its bytes may have been cleared, or would undo or split another write.
	fallbackWriteRefused
	// fallbackPageLocked: a page was left to be dropped later, because a WRITE keeps it locked and invalid.
	fallbackPageLocked
	// fallbackPagesLate: an extent lock went back while the kernel still held mapped pages under it.
	fallbackPagesLate
	// fallbackAppendUnlocked: the end of a file was unlocked before the kernel had finished an append.
	fallbackAppendUnlocked
	// fallbackReadAheadEnded: read-ahead failed, to make room for the write-back of mapped pages.
	fallbackReadAheadEnded
	// fallbackPauseExpired: writes went on before another client had finished its truncate.
	fallbackPauseExpired
	// fallbackThreadNotRun: a growth gave readers that cannot be seen graceTime, for lack of a proof that they are past the last page.
	fallbackThreadNotRun
	// fallbackListingLate: a cached listing was left to be dropped later, because its reader keeps the first page locked.
	fallbackListingLate
	// fallbackWalkAsleep: the walk that expires a name has slept for walkPatience, and counts as blocked on the directory's lock.
	fallbackWalkAsleep
	fallbackCount
)

var fallbackNames = [fallbackCount]string{
	fallbackNameByHandle: "name_by_handle", fallbackNameRemoved: "name_removed", fallbackMoveLate: "move_late",
	fallbackSizeDeferred: "size_deferred", fallbackInodeLockBusy: "inode_lock_busy", fallbackReadRefused: "read_refused",
	fallbackWriteRefused: "write_refused", fallbackPageLocked: "page_locked", fallbackPagesLate: "pages_late",
	fallbackAppendUnlocked: "append_unlocked", fallbackReadAheadEnded: "read_ahead_ended", fallbackPauseExpired: "pause_expired",
	fallbackThreadNotRun: "thread_not_run", fallbackListingLate: "listing_late", fallbackWalkAsleep: "walk_asleep",
}

// fallbacks are the rows of a mount's fallback_stats.
type fallbacks [fallbackCount]*stats.Tally

// register makes the rows; without a registry they count unseen.
func (c *fallbacks) register(reg *stats.Registry, path string) {
	rows := new(stats.Rows)
	if reg != nil {
		rows = reg.Rows(path, "Waits for the kernel's caches that ended without the result, by what the mount did instead.")
	}
	for i, name := range fallbackNames {
		c[i] = rows.Row(name, stats.Requests)
	}
}
