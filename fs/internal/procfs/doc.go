// Package procfs reads from proc(5) what a FUSE request does not tell about its caller: the thread's state, system call, signals, ids and user namespace.
//
// A thread is named by its id in this process's pid namespace. The kernel names every caller outside that namespace 0, which has no files here.
package procfs
