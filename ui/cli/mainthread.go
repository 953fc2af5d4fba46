package cli

import "runtime"

// The main goroutine is certain to be on the process's first thread only during initialisation. Main keeps that thread free for signals.
func init() { runtime.LockOSThread() }
