package server

import "os"

// AsAnotherProcess makes the MGS take a node for one of another process.
func AsAnotherProcess(o Options) Options {
	o.Machine.PID = os.Getppid()
	return o
}
