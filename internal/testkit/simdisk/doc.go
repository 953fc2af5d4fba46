// Package simdisk makes a directory behave as a disk of its own that can fill, lose power, rot and be rolled back. It needs no
// privileges. The files are real ones, best on a tmpfs, so the code under test uses its usual system calls. No program links it.
//
// Words: a Disk is the directory as one process has it. An Image is what a disk holds at one moment, from which the next process
// gets a Disk in a new directory. So a process that was killed cannot reach what its successor uses, though its goroutines live on.
//
// A power cut concerns the contents and sizes of the files below Options.Volatile. All other files, and all names and extended
// attributes, are kept: package forgetfs tests the flushes of those.
//
// Lock order: Disk.mu is the only mutex, and is not held while time passes.
package simdisk
