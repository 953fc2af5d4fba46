// Package incarnation tells a target's current data directory from an older copy of it, such as a snapshot or a clone.
//
// A directory cannot know by itself that it is old, so the MDT and each OST store each other's position.
//
// Words:
//
//   - incarnation: one start of a target, named by a number that no other start has.
//   - transno: the number of a transaction on a target.
//   - position: an incarnation, and a transno that it has committed.
//   - history: the last position of every incarnation that has run on a directory. It is committed together with the data.
//   - outdated: a directory whose history lacks a position that somebody else has seen.
//   - admitted: an OST's incarnation whose position MDT 0 has committed.
//   - baseline: a transno of an MDT, stored by an OST. The OST's directory has the data of every file of that MDT that has not changed since.
//
// Invariant: a target states a position only when its history on disk contains it. A crash therefore never makes a directory outdated.
//
// Invariant: an OST serves clients only when it is admitted. Any earlier snapshot of its directory lacks that incarnation, and so is found outdated.
//
// Invariant: an outdated OST is admitted only when each object that may have changed since its baseline is a stale copy, or is refused.
//
// Invariant: an OST that has started takes the connection of another MDT than MDT 0 only once it is admitted or outdated. Any MDT can find it outdated,
// and every MDT must then withdraw its own objects.
//
// Invariant: an OST serves no request of an outdated MDT. Only a restore or a force lets an MDT take over OSTs that have seen a later one.
//
// Invariant: a client's connection gets locks, lockless I/O or metadata only after a later round trip between the target and a host that stores its
// position. That catches a virtual machine that resumes from a snapshot of its memory, and so skips the check at a start: its old connections
// break or are closed (fs/rpc/idle.go), and new ones compare the positions. An MDT without replicas waits 2 s for an OST on another host, and
// then goes on.
//
// Decide is the rule. server/ost/standing.go and server/osp/prove.go are the two ends of the protocol.
package incarnation
