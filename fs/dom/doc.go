// Package dom is the client's half of data on the MDT: the first component of a file, whose bytes the MDT keeps with the inode. To package lov it is
// one more object. The MDT's half, and the protocol, are in the README of server/mdt.
//
// # Words
//
//   - Object: what a mount knows of one file's bytes on the MDT. All who use the file share it, and it outlives them while its lock is held.
//   - lock: the bit DOM of the inode in a lock of its own, PR or PW, on the whole component. It comes with the answer to an open where it is free.
//     It becomes PR after the last close, and PW again with an open for writing.
//   - known: size and blocks are the truth. Loaded: the bytes are here too, all of them.
//   - block: 4 KiB. It is present (takes space) or a hole, and dirty or clean.
//   - gathered: written here and not sent yet. It leaves at close(2), before a write behind the component, or when it is old, synced or called back.
//
// # Invariants
//
// Invariant: an Object becomes known, and the kernel gets pages of it, only under a pinned lock: so a Revoke follows, which takes both away.
//
// Invariant: dirty implies loaded, and loaded implies known. Dirty blocks lie under a PW lock.
//
// Invariant: one request at a time is on its way for an Object, and no call looks at the Object meanwhile. One that changes something goes on when its
// caller is killed. None waits for another client.
//
// Invariant: who has the lock pinned waits for no other lock: it is the last one that a call takes.
//
// # Failures
//
// When the MDS is started again, the locks of files in use are handed back and what is dirty stays; what the MDT had answered is replayed by the import.
// When the mount is evicted, what is dirty is dropped and its file is told.
//
// Lock order: Object.mu, then the buckets of the Set's tables, the lock cache's mutexes, and whatever a Holder takes.
package dom
