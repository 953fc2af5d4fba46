// Package cross specifies how an operation changes several MDTs atomically. It has only the protocol's model, in its
// tests: a file system has one MDT, and no server uses the protocol.
//
// # Terms
//
// A cross operation changes records of several MDTs, its participants. MDT 0 is the coordinator, and may be a participant
// too. A change is published when it is in an MDT's memory, and committed when it is on its disk. A session is one
// connection from the coordinator to a participant. Sessions are ordered by the coordinator's count of starts, and then
// by a serial number.
//
// # An operation
//
//  1. Prepare. Each participant locks its records, commits all that it has published, and returns the records. The
//     locks are in memory only. Reads of a locked record wait.
//  2. Decide. The coordinator checks the records, and commits a decision with the next number of each participant. The
//     operation takes effect with that commit, and is never undone.
//  3. Apply. Each participant applies decisions in the order of their numbers. It commits the change with the number,
//     and only then unlocks. The coordinator keeps a decision until all participants have confirmed that commit.
//
// The coordinator prepares operations that share a record one after the other, and likewise all moves of directories.
// Such a move also takes each participant's rename lock. The MDTs of the new ancestors are participants too.
//
// The coordinator may cancel an operation until it publishes the decision. It releases a participant only after the reply
// to the prepare request, since a release could overtake that request and leave its locks behind. Likewise it prepares
// again only after the replies to the releases. A participant never unlocks by itself.
//
// # Recovery
//
// Every session begins with one recovery request. For it the coordinator waits until the participant's published
// decisions are committed, and cancels its undecided operations. The request has its unconfirmed decisions.
//
// The participant applies those above its number, commits them together with the session, and releases all locks. From
// then on it refuses earlier sessions, also after a restart, and also for a request that was waiting for a lock. A
// participant that has restarted takes its clients' replays first, and serves nobody before the recovery request.
//
// # What the model leaves out
//
// Clients' caches and leases, reply slots, quota, space, damage, snapshots and restores. An operation is a fixed set of
// records with the values that it expects, so the lookup of names is left out too.
package cross
