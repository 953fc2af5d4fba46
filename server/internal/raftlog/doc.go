// Package raftlog keeps one replica's raft log and hard state in files.
//
// Words:
//
//   - frame: what one write appends and one flush makes durable, under one checksum.
//   - segment: a file of frames. Its first frame has a checkpoint, so that older segments can be removed.
//   - checkpoint: the caller's state at a committed index, as a raft snapshot.
//   - base: the entry before the first one that is kept. Only its index and term are known.
//   - seal: an empty frame that is written, without a flush, behind a frame that has been flushed. The next frame overwrites it.
//   - position: where the last hard state is in the files. It rises with every vote and append, and never falls.
//   - note: a few bytes that the caller keeps beside the entries. Saving one does not change the position.
//   - spare: an allocated file, spare0 or spare1, that becomes a segment (reserve.go).
//
// A segment is named <16 hexadecimal digits>.log, counting up. A frame, big-endian:
//
//	 0  8  the segment's salt, which is random, so that no file's data passes for a frame
//	 8  4  crc32c of the salt and the rest
//	12  4  length of the records
//	16  …  records: kind (1), length (4), crc32c of the body (4), body
//
// Bodies are messages of raftpb: 1 an entry, which replaces those from its index on; 2 the hard state; 3 a checkpoint; 4 the last entry
// before this segment, without data; 5 the same, in a segment that makes all earlier ones void. Kind 6 is an entry that
// has only data: the note.
//
// Invariant: a frame is flushed before the next one is written. So a crash tears only the last frame, which nobody was told of. A frame that
// fails its checksum and has a frame or a seal behind it is damage, and Open says so.
//
// Invariant: a segment gets its name when its first frame is on disk.
//
// Invariant: base <= checkpoint <= committed index <= last index.
//
// One goroutine writes; any may read. Log.mu is never held across I/O.
package raftlog
