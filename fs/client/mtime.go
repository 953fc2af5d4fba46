package client

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/mdc"
)

// followGenLocked takes over the setattr generation of attributes that the MDT has sent. Times of this mount that are from an earlier generation must not
// pass for the new one's. A write that seems to have come after the change is reported under its old generation, for the MDT to decide.
func (in *inode) followGenLocked(a *attr.Attr) {
	if a.SetattrGen <= in.gen {
		return
	}
	if in.mtime.Compare(a.MtimeAsOf()) > 0 {
		in.queueMtimeLocked()
	}
	in.gen, in.hasMtime = a.SetattrGen, false
	in.hasAtime = in.hasAtime && in.atime.Compare(a.Ctime) > 0
}

// queueMtimeLocked reports the time of this mount's last write, if there is one. It does not wait.
func (in *inode) queueMtimeLocked() {
	if in.hasMtime {
		in.mdt.MDC.QueueReport(mdc.Report{FID: in.fid, SetattrGen: in.gen, Valid: attr.ValidMtime, Mtime: in.mtime})
	}
}
