// Package rebuild keeps the copies of files equal and complete, and moves objects between OSTs. It runs beside the MDT,
// after recovery, and reaches the OSTs over the MDT's exports, so their epoch fence stops the healer of a deposed MDT.
//
// # Parts
//
// A job queue decides when a file gets which step, a copier moves bytes between objects, and three parts execute the
// steps with it. New connects them. None knows the Healer, which runs their background work and reports on them.
//
//	part      its state                           begin with
//	jobQueue  jobs, their commands, the workers   queue.go, job.go, commands.go
//	copier    pacers, buffers, holds              copier.go, pass.go, hold.go
//	mirrorer  the pause for a snapshot            mirrors.go, copy.go
//	coder     the cold queue, parity mismatches   coder.go, encode.go, thaw.go, shards.go
//	restorer  the last scan for orphans           restorer.go
//
// Below them, ostTable has the links to the OSTs and the view, placer reserves new objects, and fileCounter counts
// files by their usable copies. Work comes from the MDT's hooks, from the OSTs (poller), from drains and rebalances
// (balancer), and from users (mirrorHandler). A file gets its job from jobQueue.consider.
//
// # Steps
//
// plan.go and codeplan.go choose a file's steps, by pure functions of the file and a view. Earlier ones go first.
//
//	tidy         mirrorer  only edits the layout; for a restored file, the restorer elects the newest copies
//	align        mirrorer  makes the copies equal in a pending snapshot
//	repair       mirrorer  rewrites damaged blocks, those of shards through the coder
//	thaw         coder     gives a coded component its mirrors back
//	compare      mirrorer  makes the copies in sync equal to the primary
//	reconstruct  coder     replaces shards
//	copy         mirrorer  brings copies into sync, each by a transfer
//	encode       coder     replaces a component's mirrors by parity
//	settle       mirrorer  marks write-pending files in sync, many at once
//
// Repair, compare and copy end with a pass over all snapshots (history.go).
//
// A new reason to move a copy needs no new step. Name the objects and their destinations in departures, and pass those
// to a campaign, as balancer.drain does (move.go). A copy goes only to OSTs of the pool that its layout names
// (view.suits).
//
// To add a kind of step:
//
//  1. In plan.go, add its constant and its name before those of settle, and have situation.plan say when a file needs
//     it. That must cease once the step has succeeded. Add a row to TestPlan.
//  2. Give it a lane in stepLanes (job.go). Search queue.go, job.go and commands.go for the most similar step:
//     they say which steps wait for a snapshot or a command, and which yield to a thaw.
//  3. Write it as a method of the part that has its state, and call that in stepRunner.run (steps.go). Move bytes by a
//     pass, then call copier.confirm, and only then let work.change rely on them. The step may end at any point, so
//     situation.tidy or its next run must cope with what it leaves.
//  4. See that its files get a job. Healer.sweep finds only those in the MDT's heal queue, and those that need a transfer
//     and use an OST of fileCounts.misplaced.
//  5. Test it on a testbed, as mirrors_test.go does.
//
// # Words
//
// Those of packages layout and heal, and:
//
//   - view: the OSTs' states at one moment. An OST is overdue when it has been down for rebuild_delay, unless its host
//     is in maintenance.
//   - job: a file that has steps left. command: a move, a thaw or an alignment of that file, for which somebody waits.
//   - lane: a queue of jobs with workers of its own, so that a rebuild does not delay a repair.
//   - sweep: a search for files with steps left, in the MDT's heal queue and its index by OST.
//   - pass: one walk over the objects of a stripe, range by range. hold: a range lock at an OST.
//   - fetch: an OST reads blocks from another one, at the copier's request. relay: the MDS reads and writes them, where
//     a fetch is not possible.
//   - thread: the right to work on one range, which a pacer gives. It counts at each of the range's OSTs, and unless
//     they fetch, at the MDS.
//   - rival: another MDT whose healer is at work. Each healer has only its own MDT's files, and they share the OSTs (share.go).
//   - witness: a copy that was in sync at a snapshot's cut or later. It has that version even if it is stale now
//     (witness.go).
//   - orphan: a kept object of package osp. To reattach one is to put it into the layout of the file that it names.
//
// # Invariants
//
// Invariant: one step runs for a file at a time, and only the copy step makes a copy Syncing. So a copy that is Syncing
// at the start and at the end of that step has been so throughout.
//
// Invariant: a block is written only with its range held on source and target, after the layout has been checked with
// both held.
//
// Invariant: a fetch is a relay's two requests without the MDS in between. The source serves the read only while its
// hold lasts, and the target writes only if its own has lasted until the bytes are there. Both holds end with the MDT's
// connections.
//
// Invariant: a pass counts only if each of its OSTs has committed it, has neither restarted nor evicted a writer since
// the pass first held its object, and still has the pass's layout fence.
//
// Invariant: before bytes of a write-pending file's in-sync copy are replaced, Since is raised. A client whose write
// the source has missed is then refused FAIL_COPY and reports an error, instead of relying on a copy that no longer has
// the write.
//
// Invariant: a copy in sync is given up only in the change that makes its replacement so, or if its object is missing
// and another is not.
//
// Invariant: the version of a witness whose OST is up is overwritten or dropped only after a copy in sync has it.
//
// Invariant: a component is coded, or gets its mirrors back, in one change, after the new objects are on disk. Until
// then the old ones protect it. Between two steps no component is sealed without being coded, and no seal has an object
// that is being filled: tidy removes both.
//
// Invariant: a component is coded only if each snapshot that has it has its present bytes. The shards of a set get
// distinct failure domains.
//
// Invariant: all that must survive a restart is in the layouts, the MDT's heal queue and the journal. A drain or a
// rebalance makes its commands anew.
//
// Invariant: a kept object joins a layout only by a complete placement, and none is destroyed while a scan could
// reattach it. Parity joins only if the fences of its set prove that its seal has lasted (reattachparity.go).
//
// # Lock order
//
// First restorer.turn, then a thread, then holds in order of OST index, as clients lock copies. Nobody waits for a
// change of a layout with the last two. mirrorer.marking comes before the MDT's locks.
//
// link.commitMu is held across a request, and so comes before pacer.mu and ostTable.mu. ostTable.mu comes before
// link.mu. jobQueue.mu and balancer.mu come before progress.mu. The other mutexes are taken alone. The function that
// jobQueue.consider is given runs under jobQueue.mu, and must not wait.
package rebuild
