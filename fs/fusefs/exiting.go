package fusefs

import (
	"strconv"

	"golang.org/x/sys/unix"
)

// survivable has a bit for each signal whose default action does not end a process (signal(7)).
const survivable = 1<<(unix.SIGCHLD-1) | 1<<(unix.SIGCONT-1) | 1<<(unix.SIGURG-1) | 1<<(unix.SIGWINCH-1) |
	1<<(unix.SIGSTOP-1) | 1<<(unix.SIGTSTP-1) | 1<<(unix.SIGTTIN-1) | 1<<(unix.SIGTTOU-1)

// exitsBySignal reports whether the text of /proc/TID/status shows a thread that a signal such as SIGTERM has killed, and that is closing its files. By
// then it has taken its own SIGKILL and released its memory; only the original signal is still pending. Nothing can interrupt it a second time, so its
// close must not wait for a server that is away.
func exitsBySignal(status []byte) bool {
	if len(statusField(status, "\nVmSize:")) > 0 {
		return false
	}
	signals := func(field string) uint64 {
		text := statusField(status, "\n"+field+":")
		set, _ := strconv.ParseUint(string(text), 16, 64) // A field that is missing has no signals.
		return set
	}
	pending := signals("SigPnd") | signals("ShdPnd")
	return pending&^(signals("SigBlk")|signals("SigIgn")|signals("SigCgt")|survivable) != 0
}
