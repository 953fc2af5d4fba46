package client

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/mdc"
)

// localTime is a time of a file that this mount has moved. The zero value says that it has not.
type localTime struct {
	attr.Time
	moved bool
}

func movedTo(t attr.Time) localTime { return localTime{Time: t, moved: true} }

// fileTimes is what a mount knows better than the MDT about the times of a file in use. It is guarded by inode.mu.
type fileTimes struct {
	// gen is the setattr generation that mtime and atime follow.
	gen          uint32
	mtime, atime localTime
	// reportedAtime is the access time that was last queued in a report of its own.
	reportedAtime attr.Time
	// onOSTs is what the OSTs said of the last write when the size was learned. A writer that is lost or idle has not
	// told the MDT.
	onOSTs struct{ mtime, ctime attr.Time }
}

// wrote notes a change of the data. Calls end in any order, and the OSTs keep the latest time.
func (t *fileTimes) wrote(at attr.Time) {
	if !t.mtime.moved || at.Compare(t.mtime.Time) > 0 {
		t.mtime = movedTo(at)
	}
}

// accessed notes a read of a file with the MDT's attributes a, and reports whether the policy has moved the access time.
func (t *fileTimes) accessed(policy Atime, a *attr.Attr, at attr.Time) bool {
	atime := a.Atime
	mtime := a.Mtime
	ctime := a.Ctime
	if t.atime.moved {
		atime = t.atime.Time
	}
	if t.mtime.moved {
		mtime = t.mtime.Time
		ctime = ctime.Later(mtime)
	}
	if !policy.due(atime, mtime, ctime, at) {
		return false
	}
	t.atime = movedTo(at)
	return true
}

// completeFromOSTs puts the time of the last write into attributes of the MDT that do not include it.
func (t *fileTimes) completeFromOSTs(a *attr.Attr) {
	if !a.SizeValid && t.onOSTs.ctime.Compare(a.MtimeAsOf()) > 0 {
		a.Mtime = t.onOSTs.mtime
		a.Ctime = a.Ctime.Later(t.onOSTs.ctime)
	}
}

// complete puts the times that this mount has moved into attributes of the MDT.
func (t *fileTimes) complete(a *attr.Attr) {
	current := t.gen >= a.SetattrGen
	if t.mtime.moved && current {
		// Another mount may have written later. Only a time that utimes has put into the future goes back.
		if t.mtime.Compare(a.Mtime) > 0 || a.Mtime.Compare(a.Ctime) > 0 {
			a.Mtime = t.mtime.Time
		}
		a.Ctime = a.Ctime.Later(t.mtime.Time)
	}
	if t.atime.moved && (current || t.atime.Compare(a.Ctime) > 0) { // Else another mount has set it since.
		a.Atime = t.atime.Time
	}
}

// report adds the times that this mount has moved to a report.
func (t *fileTimes) report(r *mdc.Report) {
	r.SetattrGen = t.gen
	if t.mtime.moved {
		r.Valid |= attr.ValidMtime
		r.Mtime = t.mtime.Time
	}
	if t.atime.moved {
		r.Valid |= attr.ValidAtime
		r.Atime = t.atime.Time
	}
}

// reportAccess adds an access time that no report has had yet to r, and reports whether there is one.
func (t *fileTimes) reportAccess(r *mdc.Report) bool {
	if !t.atime.moved || t.atime.Time == t.reportedAtime {
		return false
	}
	t.reportedAtime = t.atime.Time
	r.Valid = attr.ValidAtime
	r.Atime = t.atime.Time
	return true
}

// beginGeneration takes over the newer setattr generation of a. Times of an earlier one must not pass for the new one's.
func (t *fileTimes) beginGeneration(a *attr.Attr) {
	t.gen = a.SetattrGen
	t.mtime.moved = false
	if t.atime.Compare(a.Ctime) <= 0 {
		t.atime.moved = false
	}
}

// forget drops the times of calls that may never reach the servers.
func (t *fileTimes) forget() {
	t.mtime.moved = false
	t.atime.moved = false
}

// followGenLocked takes over the setattr generation of attributes that the MDT has sent. A write that seems to have
// come after the change is reported under its old generation, for the MDT to decide.
func (in *inode) followGenLocked(a *attr.Attr) {
	if a.SetattrGen <= in.times.gen {
		return
	}
	if in.times.mtime.Compare(a.MtimeAsOf()) > 0 {
		in.queueMtimeLocked()
	}
	in.times.beginGeneration(a)
}

// queueMtimeLocked reports the time of this mount's last write, if there is one. It does not wait.
func (in *inode) queueMtimeLocked() {
	if t := &in.times; t.mtime.moved {
		in.mdt.MDC.QueueReport(mdc.Report{FID: in.fid, SetattrGen: t.gen, Valid: attr.ValidMtime, Mtime: t.mtime.Time})
	}
}
