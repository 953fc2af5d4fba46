// Package ofd stores the objects of an OST: their bytes, checksums and records, and what makes those durable. The name
// is Lustre's, whose OFD stands between the OST's request handlers and the disk.
//
// It knows no request, connection or extent lock. The caller decodes, locks, and admits a change against grants and
// quota. A replay is the same call with the transno that the change had before, and an offline check needs no server.
//
// # The way of a write
//
// An object's bytes are in a file of the host, and its record and checksums are in the tables of a database. The two
// cannot reach the disk together. So the tables first say where they may be out of date, and a start after a crash
// looks there.
//
// Writer.Write, in write.go, first lets its Preserver save the old bytes for snapshots. Then it:
//
//  1. locks the range, so that nobody sees its bytes without their checksums (rangelock.go);
//  2. waits until a write-intent mark over the range is on disk. Most writes need no new one (intent.go);
//  3. takes each block's checksum from the caller, or computes it. A block that changes in part is verified first;
//  4. writes the file, and keeps the new checksums in memory (checksums.go);
//  5. enters the object into the active list, and then takes the next transno (transno.go).
//
// Nothing is durable yet, so the client keeps its copy. Committer.commit, in commit.go, follows within two seconds:
//
//  6. reads the newest transno, and then flushes the host's files;
//  7. stores the records and checksums of the active objects, and that transno, in one transaction;
//  8. advances last_committed when that is on disk. Two commits without a change later it removes the mark.
//
// After a crash, Recovery.Run (recover.go) gives the write-pending blocks the checksums of the bytes that are there.
// Clients then replay what last_committed has not covered. Each copy of a mirrored file is an object of its own on
// another OST, and goes this way by itself. README.md has the states of a block and each crash point.
//
// # Words
//
//   - object: a file of the device, named by group (the MDT that owns it) and id. Ids are never reused.
//   - record: what the tables keep of an object: its file, stripe, owner, size, blocks and times.
//   - block: 4 KiB of an object, with one checksum. segment: 1 MiB, whose checksums are stored together.
//     "Blocks" as a count are those of stat(2), of 512 bytes.
//   - transno: the number of a change. A commit covers the transnos that were given before its flush began.
//   - active: changed in the last two commits. A commit looks at the active objects only.
//   - write-intent mark: a key in the table "hot". It says that the object's record may be behind its file.
//   - fresh range: the newest ids of a group, (fresh, last]. They count as marked, so a first write does not wait.
//   - sealed size: below it the tables vouch for an object's blocks.
//   - write-pending: after a crash, a block that a mark names or that lies behind the recorded size.
//   - digest: one CRC of all checksums of an idle object, kept with its file in case the tables lose them.
//
// # Invariants
//
// A transno is given after the change is in the host's file and the object is active. A commit reads the newest transno
// first and flushes after. So what last_committed covers is on disk.
//
// When an object's file changes, its mark or its group's fresh range is on disk.
//
// Every block that is not write-pending has on disk the bytes of its stored checksum, unless it is damaged.
//
// No checksum is made from bytes that have failed verification. A damaged block is recorded so on disk before a part of
// it changes, and stays so until bytes that replace all of it are flushed. Only the holder of a block's range lock
// decides that it is damaged.
//
// A record is gone from the disk before its file. So a record without a file is a loss, and so is a file shorter than
// its record, or than its mark's floor. An id up to the group's last one that has neither was destroyed: changes of it
// succeed and do nothing.
//
// Usage is the sum of the records, because both change in one transaction.
//
// # Lock order
//
// Committer.mu, Scrubber.mu or group.mu; Object.io; a range lock; Object.digestMu; the lock value block of the caller's
// lock server; tables.mu; Object.mu; then any one of shard.mu, activeList.mu, Groups.mu and the mutexes of
// Options.Report, Options.Accounts and Options.History. The holder of tables.mu only tries Object.io, and never waits for
// a commit.
package ofd
