// Package treecopy makes one tree a copy of another, with many files and ranges at once. It is the engine of lfs copy,
// and works through system calls alone, so either side may be any file system.
//
// A run has these steps:
//
//  1. The ends are opened, and refused if one contains the other (ends.go, overlap.go).
//  2. The source is walked (walk.go). Each entry that is no directory is copied, linked or left alone (file.go,
//     links.go, data.go). A directory gets its attributes when its last entry is done (directory.go, attributes.go).
//  3. Each file system of the destination is flushed (flush.go).
//  4. With Options.Delete, the destination is walked for what the source lacks (prune.go), and flushed again.
//
// Terms:
//
//   - The ends are the top directories of the source and of the destination.
//   - A file is anything but a directory, unless it is called regular.
//   - A regular file's copy is current if it has the source's size and mtime.
//   - A shard is the part of the files that one of several processes copies.
//   - A leftover is a temporary file of a run that was killed.
//
// Invariants:
//
//   - A copy gets its mtime after its data, so the destination itself says where a killed run has to resume.
//   - No existing file's data is changed. The new data is on disk before a rename gives it the name.
//   - Nothing that the source lacks is deleted before all else is copied and flushed without a failure. Only
//     a file that replaces a directory is copied among the deletions. A directory replaces a file at once.
//   - Below the two ends no symbolic link is followed: each call names a descriptor and at most one name.
//   - Memory depends on Options.Jobs, the depth of the tree and the files with several links, but not on the others.
//
// Lock order: linkGroup.mu, which is held while the group's first name is copied, and then any one other mutex.
package treecopy
