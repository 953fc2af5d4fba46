// Package cross changes several MDTs atomically. It knows neither the namespace nor the network: records and changes are
// bytes to it, and a [Peer] carries its requests.
//
// # Terms
//
// A cross operation changes records of several MDTs, its participants. MDT 0 is the coordinator, and may be a participant
// too. A change is published when it is in an MDT's memory, and committed when it is on its disk. A session is one
// connection from the coordinator to a participant. Sessions are ordered by the coordinator's count of starts, and then
// by a serial number. A hold is the locks that one prepare request has taken.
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
// While a participant has much pending work, further operations wait before they prepare anything (admit.go).
//
// The coordinator may cancel an operation until it publishes the decision. It releases a participant only after the reply
// to the prepare request, since a release could overtake that request and leave its locks behind. A participant never
// unlocks by itself.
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
// A request whose outcome is unknown ends its session, so nothing is ever resent within one.
//
// # Restores
//
// An MDT is suspect from its restore on, or from when its numbers show that it has lost operations. It then prepares nothing and serves only
// reads. A participant whose numbers disagree with the coordinator's has diverged: it has no session, and releases its locks. A repair of the
// names ends with new numbers on both sides. Package crossop decides when an MDT is no longer suspect.
//
// # Lock order
//
// Participant.turn, which is held across commits, comes before Participant.mu. Coordinator.mu is held across the
// publishing of a decision, and never across a request or a commit. queue.mu is taken alone.
package cross
