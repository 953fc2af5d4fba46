package server

import "os"

// PoseAsAnotherProcess holds for the nodes that start before end. The test must not be parallel.
func PoseAsAnotherProcess() (end func()) {
	processID = os.Getppid
	return func() { processID = os.Getpid }
}
