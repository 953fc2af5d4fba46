package cli

import (
	"errors"
	"io"
	"os"
	"strconv"
	"syscall"
	"time"
)

// helperEnv tells a client that the mount helper has started it. Its value is the hosts as mount(8) was given them.
const helperEnv = "MOUNT_STRAKE_HOSTS"

// A client's log is looked at every logPeriod, and begun anew when it has more than logBytes.
const (
	logPeriod = 10 * time.Second
	logBytes  = 8 << 20
)

// leaveHelper makes a daemon of a client that the mount helper has started, and keeps its log short until stop is called.
//
// It takes its own session only now that the mount is up. An automounter holds everybody at the mount point until then, but for its own
// process group: a client that had left that group would wait for itself.
func (r *runner) leaveHelper() (stop func()) {
	log, isFile := r.deps.Stderr.(*os.File)
	if !hasEnv(r.deps.Environ, helperEnv) || !isFile {
		return func() {}
	}
	r.leaveSession()
	trim := func() {
		if err := trimLog(log, logBytes); err != nil {
			r.log.Warn("the older part of the log is not kept", "error", err)
		}
	}
	trim()
	return every(logPeriod, trim)
}

// leaveSession is the part of leaveHelper that a worker does too.
func (r *runner) leaveSession() {
	if !hasEnv(r.deps.Environ, helperEnv) {
		return
	}
	if _, err := syscall.Setsid(); err != nil {
		r.log.Warn("the client stays in the session of who mounted, and may end with it", "error", err)
	}
}

// trimLog empties a log of more than limit bytes, and keeps the last limit of them in a file of its name with ".1". A line that is
// written meanwhile may be lost. Precondition: log is open for reading and appending.
func trimLog(log *os.File, limit int64) error {
	info, err := log.Stat()
	if err != nil || info.Size() <= limit {
		return err
	}
	name, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(log.Fd())))
	if err != nil {
		return err
	}
	old, err := os.OpenFile(name+".1", os.O_CREATE|os.O_TRUNC|os.O_WRONLY|syscall.O_NOFOLLOW, 0o640)
	if err == nil {
		_, err = io.Copy(old, io.NewSectionReader(log, info.Size()-limit, 2*limit))
		err = errors.Join(err, old.Close())
	}
	return errors.Join(err, log.Truncate(0))
}
