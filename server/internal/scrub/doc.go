// Package scrub reads everything that a target stores, at a bounded rate, and keeps the list of the target's damaged files.
//
// Words:
//
//   - source: one kind of thing to read, such as the database or the objects. It is read in steps of a few MiB.
//   - pass: one reading of all sources of a target.
//   - cursor: where a source goes on. It is stored, so that a pass survives a restart.
//   - ledger: a target's list of damaged files. Reads, scrub and repair add entries.
//   - recheck: to ask the target whether an entry is still true. This is how entries leave the ledger, so that writes and removals
//     need not know of it.
//
// Invariant: the ledger only reports. No read depends on it for returning EIO, so a lost or missing entry gives no wrong bytes.
//
// Lock order: Scrubber.turn, the target's locks, then Ledger.mu or Scrubber.mu. The device's Publish runs under the last two.
package scrub
