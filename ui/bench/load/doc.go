// Package load has the workloads of `strake bench`: measured loops of system calls in a folder. It knows nothing of what is mounted there.
//
// Words: a task is one thread of a workload, what mdtest and IOR call a task and fio a job; a phase is one loop of all tasks, timed from the start of
// the first to the end of the last; a shift lets a task work on what another has made, so that on another mount no cache answers.
//
// A workload issues the system calls of the tool that it is named after, on whole paths and plain descriptors. It does not clean up: the caller gives
// it a folder of its own and removes that. Every Run blocks until its phase is done, a call fails or the context ends.
//
// Invariant: a Rate counts only calls that have succeeded.
package load
