// Package rebuild keeps the copies of files equal and complete, and moves objects between OSTs. It runs beside the MDT, after recovery, and
// reaches the OSTs over the MDT's exports, so their epoch fence stops the healer of a deposed MDT.
//
// # Words
//
// Those of package layout, and:
//
//   - view: the OSTs' states at one moment. An OST is overdue when it has been down for rebuild_delay, unless its host is in maintenance.
//   - step: one thing to do with a file. plan.go chooses steps, by pure functions of the file and a view.
//   - tidy: the step that only edits the layout. repair rewrites damaged blocks. compare makes the copies in sync equal to the primary. copy
//     brings copies into sync, each by a transfer. settle clears Layout.Unsettled.
//   - encode: the step that codes a component (encode.go). thaw gives it its mirrors back. reconstruct replaces its shards (shards.go).
//     codeplan.go chooses these three, and cold.go finds the files that are due.
//   - align: the step that makes the copies equal in a pending snapshot. Repair, compare and copy end with a pass over all snapshots (history.go).
//   - doubt: a reason to think that the copies of an unsettled file differ: an eviction, or a restart of the MDT or an OST.
//   - order: what a drain or a rebalance wants of one file.
//   - job: a file that has steps left. lane: a queue of jobs with workers of its own, so that a rebuild does not delay a repair.
//   - pass: one walk over the objects of a stripe, range by range. hold: a range lock at an OST.
//   - fetch: an OST reads blocks from another one, on the healer's order. relay: the MDS reads and writes them, where a fetch is not possible.
//   - thread: the right to work on one range, which a pacer gives. It counts at each of the range's OSTs, and unless they fetch, at the MDS.
//   - orphan: a kept object of package osp. To reattach one is to put it into the layout of the file that it names.
//   - census: the count of all files by their usable copies, from the MDT's counts by shape. sweep: a search for files with steps left,
//     in the MDT's heal queue and its index by OST.
//
// # Invariants
//
// Invariant: one step runs for a file at a time, and only the copy step makes a copy Syncing. So a copy that is Syncing at the start and at
// the end of that step has been so throughout.
//
// Invariant: a block is written only with its range held on source and target, after the layout has been checked with both held.
//
// Invariant: a fetch is a relay's two requests without the MDS in between. The source serves the read only while its hold lasts, and the
// target writes only if its own has lasted until the bytes are there. Both holds end with the MDT's connections.
//
// Invariant: a pass counts only if each of its OSTs has committed it, has neither restarted nor evicted a writer since the pass first held
// its object, and still has the pass's layout fence.
//
// Invariant: before bytes of an unsettled file's in-sync copy are replaced, Since is raised. A client whose write the source has missed is then
// refused FAIL_COPY and reports an error, instead of relying on a copy that no longer has the write.
//
// Invariant: a copy in sync is given up only in the change that makes its replacement so, or if its object is missing and another is not.
//
// Invariant: a component is coded, or gets its mirrors back, in one change, after the new objects are on disk. Until then the old ones protect it.
// Between two steps no component is sealed without being coded, and no seal has an object that is being filled: tidy removes both.
//
// Invariant: a component is coded only if each snapshot that has it has its present bytes. The shards of a set get distinct failure domains.
//
// Invariant: all that must survive a restart is in the layouts, the MDT's heal queue and the journal. A drain or a rebalance
// makes its orders anew.
//
// Invariant: a kept object joins a layout only by a complete placement, and none is destroyed while a scan could reattach it. Parity joins
// only if the fences of its set prove that its seal has lasted (reattachparity.go).
//
// Lock order: orphanState.turn, a thread, then holds in order of OST index, as clients lock copies. Nobody waits for a change of a layout with the last two.
// Healer.mu comes before progress.mu; the other mutexes are taken alone, except that link.commitMu is held across a request.
package rebuild
