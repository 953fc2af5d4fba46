package attr

import "time"

// MtimeAsOf is the moment at which Mtime was last known to be true, for a regular file without SizeValid. A write after it supersedes Mtime; one before
// it may have been followed by utimes. It is Ctime, unless a change such as chmod or rename has moved that alone since.
func (a *Attr) MtimeAsOf() Time {
	if a.MtimeAsOfNs == 0 {
		return a.Ctime
	}
	return TimeOf(time.Unix(0, a.MtimeAsOfNs))
}
