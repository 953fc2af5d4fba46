// Package space is the account of a target's bytes, and the levels of free space at which the file system acts. It is pure.
//
// Each byte of a disk is in one of these states:
//
//   - available: users may write it.
//   - reserved: it is free, and kept for what frees space, or by the host's file system.
//   - purgeable: a file in the trash has it, and purging that file would free it. The file is not open, and no snapshot has it.
//   - used: all others. That includes what only snapshots hold, since only an administrator or the schedule destroys those.
//     snapshots.Space.Retained says how much that is.
//
// Obtainable bytes are the available and the purgeable ones.
//
// Invariant: whoever plans or reports goes by the obtainable bytes: health, the schedule of snapshots, coding, thaws and rebuilds. None of
// them purges. An OST that cannot admit a write asks the MDT for that, whoever the writer is.
//
// Invariant: what is refused at once goes by the available bytes, and the trash keeps those above that level: see TrashHeadroom.
package space
