// Package heal is a metadata target's side of files with copies: it knows whether the copies of a file can be trusted
// to be equal, and makes the changes of layouts that the healer (package rebuild) and clients ask for. It moves no
// data. The README of server/mdt, "Mirrors", tells how these changes survive a crash.
//
// Words, besides those of packages layout and mdop:
//
//   - own change: a change of a layout that the MDT makes by itself (change.go). Nobody replays it, so it keeps the
//     inode's stamp and times.
//   - write-pending: the copies of a file may differ, because it is being written. That is Layout.Unsettled, and
//     Files.Settle marks the file in sync.
//   - period: the time for which a file is write-pending, as far as this start of the MDT has seen it (periods.go).
//   - needs verification: the copies must be compared before the file is marked in sync. That is File.Compare, and
//     Files.Doubt asks for it.
//   - quota reservation: room for the copies that a user has added, until the mover has written them (quota.go).
//
// Invariant: a file with copies and a writer is write-pending, on disk too unless the copies are younger than the last
// commit.
//
// Lock order: the locks of package mdop, which an own change keeps in part while it waits for its commit; then
// layoutWatchers.mu, which is held across a publish; then that of mdd.Index; then one of layoutWatcher.mu, Periods.mu and
// copyReservations.mu.
// The last comes before the mutexes of the quota master.
package heal
