// Package ost is the object storage target: objects with their records, reading and writing, making and destroying,
// grants, and the commit that makes it all durable.
//
// Words (Lustre Operations Manual; parameters obdfilter.*):
//
//   - object: a file of the device, named by group (the metadata target that owns it) and id. Ids are never reused.
//   - record: what the tables keep of an object: owner, stripe, ids that its space is charged to, blocks, times.
//   - blocks: what an object counts of its file's space; see blocksOf.
//   - number: every change gets the next one of the target's own sequence (its transno on the wire) when the host has
//     it. last_committed covers a number once a commit that began after it has ended.
//   - known: an object whose state is in memory; its file need not be open.
//   - hot: an object whose record may be behind its file after a crash. Marked on disk before the first write since it
//     was cold; fresh objects are born hot, by the range of ids (fresh, last] of their group.
//   - block: 4 KiB of an object, with one checksum (its sum). segment: 1 MiB, whose sums are one record. segment.go has a block's states.
//   - sealed size: below it the tables vouch for an object's blocks. doubtful: after a crash, a block that a mark names or that lies
//     behind the recorded size.
//   - claim: a range of an object that one request holds.
//   - lockless: a request that names no lock of its sender; the OST takes a local one for as long as it runs.
//   - epoch: orders the starts of an MDT. fence: the highest epoch of a group, with the uuid that has stated it (fence.go).
//   - hold: a local lock that an MDT keeps across requests (hold.go). layout fence: see layoutfence.go.
//   - grant: space promised to a client for data that it has not written back yet.
//
// Invariant: a number is given after the change is in the host's file and the object is in the active list; a commit
// takes the newest number first and flushes after. So what last_committed covers is on disk.
//
// Invariant: when an object is written its hot mark, or its group's fresh range, is on disk.
//
// Invariant: an id up to the group's last one that has neither file nor record was destroyed. Writes to it succeed and do nothing.
//
// Invariant: the sum of grants is never above half the free space when the last grant was given, less the reserve.
//
// Invariant: bytes of an object are read and changed for a request only under a lock: one of the sender's, checked, or a local one.
//
// Invariant: a record is gone from the disk before its file. So a record without a file is a loss, and so is a file shorter than its record,
// or than its mark's floor.
//
// Invariant: every block that is not doubtful has on disk the bytes that its stored sum is of, unless it is damaged.
//
// Invariant: no sum is made from bytes that have failed verification. A damaged block is so on disk before a part of it is changed, and
// stays so until bytes that replace all of it are flushed.
//
// Invariant: only who holds a block's claim decides that it is damaged.
//
// Invariant: when an MDT's CONNECT with an epoch is answered, the fence is on disk, and no request of another MDT of the group runs or will run.
//
// Lock order: OST.fencing is held while requests are waited for, and no request takes it.
// A request's lock comes before all of these, which are never held while it is waited for. OST.commitMu, group.mu,
// object.io, a claim, a resource's lock value block, OST.pubMu, object.mu, then the ledger or shard.mu and OST.activeMu; source.mu comes before
// object.io. Whoever holds pubMu only tries object.io. Nothing waits for the disk under pubMu.
//
// The README beside this file says what happens at each crash point.
package ost
