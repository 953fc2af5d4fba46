// Package boltdev is the local device of a target: tables in one bbolt database, objects in files beside it.
//
// Words (package store has the rest):
//
//   - layer: one txg in memory. overlay: the layers alive, newest on top: open, closed, syncing.
//   - view: the overlay as a reader finds it, replaced whole when a txg opens, closes or is on disk.
//   - version: what a layer knows of a key: a put, a delete, or a delta that stands on what lies below.
//   - state: the database as one commit has left it: its pages, catalog (bbolt's root bucket), backlogs and lost ranges.
//   - backup: a file that holds one state of all tables, written while operations go on; tail: what the commits made meanwhile
//     write (backupformat.go draws the file).
//   - compaction: the database is copied, as for a backup, into a new one without free pages, which then takes its place.
//   - lost range: keys among which records have been removed as damaged. A key that is missing there gives ErrDamaged.
//   - rebuild: all that can be read of a damaged database is copied into a new one, which then takes its place.
//   - start count: how often the device was opened; the upper 20 bits of a transno.
//
// # On disk
//
//	<dir>/            0700, locked with flock(2) while a process has it open
//	  meta.db         0600, bbolt, pages of 4 KiB
//	  meta.db.new     a format, restore or compaction that was cut short; removed at the next start
//	  meta.db.rebuilt the same for a rebuild
//	  meta.db.received the same for a copy of another replica's tables
//	  meta.db.damaged the database before the last rebuild, if there was room; nothing reads it
//	  meta.copy       a copy of the label, the start count and the last commit's root (metacopy.go)
//	  reserve         an OST's preallocated room (reserve.go)
//	  O/<group>/d<id mod 32>/<id>     objects, 0600; group and id in decimal
//
// The database, formats 1 to 4 (version.go). Numbers are 8 bytes, big-endian. Every value but the format ends with a checksum
// (boltfile.SumBytes), or in a database of an older format none does, until a compaction in the background has added them:
//
//	bucket "device"     "format"     format version
//	                    "starts"     start count: written before the first transno of a start is given
//	                    "committed"  last transno whose transaction, and every earlier one, is in the tables
//	                    "restored"   Restored as JSON, from a restore until the target has taken note
//	                    "rolled_back" the same, from a loss of commits
//	bucket "lost"       "record"     the lost ranges as JSON, if there are any
//	bucket "label"      "record"     store.Label as JSON: fields may be added, unknown ones are ignored
//	bucket "t/<name>"   the table: keys and values as they were put, deltas applied
//	bucket "j/<name>"   the journal of a scattered table (journal.go)
//
// A transno:
//
//	 63            44 43                                0
//	+----------------+-----------------------------------+
//	| start count 20 | counter 44, from 1 in each start  |
//	+----------------+-----------------------------------+
//
// # Publishing and committing
//
// Publish holds Device.mu for one short section: it takes the next transno, writes the stamps and merges the steps into
// the open layer, whose arena gets copies. The committer, one goroutine, closes the open layer on the timer, on Hasten
// or at Close, and Publish itself closes one that is full while no other waits closed; so every transno of a txg is
// below every one of the next. The committer writes a closed layer in key order in one transaction of bbolt, together
// with the committed transno. While three layers are alive and the open one is full, Throttle waits.
//
// # Replication
//
// On a replica a transaction is committed when a majority has it in its log, and stored when the database has it. After Lead a second
// goroutine turns the keys that have changed since the last Entry into the next one, with deltas resolved, whenever somebody waits for a commit
// or a txg closes. An entry closes no txg, so an fsync costs one append, and bbolt still takes half a second's changes at once. A follower
// merges entries into its open layer (Apply). Entries are idempotent and name their transnos, so the stored transno says where to go on.
//
// Invariant: nothing is stored before it is committed. A deposed leader abandons its layers, and its database is a prefix of the log.
//
// # Backlogs
//
// In a large table of hashed keys each change would rewrite a page of its own. So a commit writes only so many pages of a scattered table. It
// sweeps: it goes on in key order where the commit before has stopped. The changes that it does not reach are the backlog, and are in the
// table's journal, which the same transaction of bbolt appends to. The backlog grows until a page takes several changes at once; in a small
// table, or at a low rate, there is none. A reader lays its state's backlog over the bucket. A start reads it from the journal. A
// compaction or a rebuild writes it into the bucket.
//
// Invariant: the journal has every change of the table from some commit on, and the bucket has, of each key that the journal does not name,
// the newest. So the journal, laid over the bucket, gives the table, however far sweeps have come.
//
// # Room
//
// Nothing is published that a commit may not find room for. Throttle weighs what the layers alive may take at most (a page for
// each key, but no more than the whole database, and three times the new bytes) against the disk's free space and the database's
// free pages. Near the end it lets one small txg after another through; then only deletes and replays, from the reserve; the
// last of it is for commits alone. Others may fill the disk all the same, so part of the reserve is allocated, and a commit
// waits for its room (reserve.go).
//
// # Reading
//
// Readers take no lock but the short one around the count of a state's users, and for a scan the one under which a layer's
// new keys are sorted. A reader loads the newest published
// transno, then the view, then takes the current state: what is committed in between is in both the layer and the
// database, never in neither. Puts may be found twice; deltas must not be applied twice: each snapshot holds the
// transno it was committed with, and layers up to it do not count. A step newer than the transno loaded is passed over
// while its transaction is being published, so a transaction appears whole.
//
// Readers use bbolt's map, but not its code (package boltfile). The commit that replaces a state opens a read transaction for it, which keeps
// its pages until its last user has gone. The map is far larger than the file, and is replaced beside the readers (remap.go), so no writer waits for them.
// A page that was not used lately is populated before it is read, so that a wait for the disk is in a system call (boltfile.Pager).
//
// Invariant: a reader that begins after a transaction was published sees it, in a layer or in the database.
//
// Invariant: a layer leaves the view only when the current state holds it.
//
// Invariant: entries of a layer are never removed, and versions never change: readers need no lock.
//
// Invariant: a slice of a backup sees every commit that began before the backup had a tail; the tail has every one that began after.
//
// Lock order: objects.flushMu, Device.compactMu, Device.writeMu, Device.tellMu, Device.mu, readers.mu; findings.mu, pass.mu; objects.mu, fileCache.mu; space.refreshMu, space.mu;
// space.mu, tail.mu and tableLayer.mu are last.
// bbolt's own locks come after all of them. Only writeMu, which no operation takes, is held over a commit; flushMu is held over
// a flush, objects.mu over the making of a folder, once in the life of each.
//
// # Damage
//
// A cursor proves what it returns: a record by its checksum, an absence by the checksums of both neighbours. Where it cannot, a walker
// (boltfile.Walker) finds the damaged range. The read fails with that; the device goes on.
//
// Before a commit lets bbolt rewrite a page, a guard checks it (guard.go). A record that fails its checksum in a sound leaf is removed, and
// its range is added to the lost ones in the same transaction. For anything worse the commit waits for a rebuild (rebuild.go), which also takes
// in the leaves below a lost branch. Salvage is a rebuild of a stopped target that first looks for the best root.
//
// Invariant: bytes that have failed their checksum never get a new one, and bbolt never copies a page whose structure is damaged.
//
// Invariant: a record leaves the file as damaged only together with a lost range that covers its key.
//
// Invariant: a page that is listed as free is never read as a part of a table.
//
// bbolt has no checksum for its root page and its list of free pages; meta.copy has. Where that is not current, after a loss of power or an
// upgrade, a start compares the list with the trees. A start rebuilds the database if one of them or a journal is damaged. It refuses a cut
// file, and one whose root, label or device records it cannot get.
//
// meta.copy is never ahead of the disk, so a database that is behind it has lost commits: see RolledBack. A start, a Close and a change of the
// label commit twice, and then either meta page can be lost without harm. A meta page that is damaged within seconds of a loss of power,
// before meta.copy has reached the disk, may look torn; that is logged, and not taken for a loss.
//
// # Crash points
//
// What a crash at each point leaves; "power" is a loss of all that was not flushed, "kill" the end of the process:
//
//	point                              kill and power leave
//	format, before the rename          an empty folder, or one with meta.db.new: formatted at the next start
//	format, after the rename           a formatted device
//	start, before the count is         the count of before: no transno was given, so none is given twice
//	  committed
//	publish, before the commit         the state at the committed transno: the transaction is gone whole
//	commit, pages written              the same: the old meta page is the newest valid one
//	commit, meta page torn             the same: its checksum fails
//	commit, meta page written, not     either state, both whole; nobody was told yet
//	  flushed
//	commit, meta page flushed          the new state; who waited may not have been told
//	SetLabel                           the old or the new label
//	backup, before the rename          a file <name>.new-<random> that nothing reads; the device is as without it
//	restore, before the rename         an empty folder, or one with meta.db.new: formatted at the next start
//	restore, after the rename          the backup's state, with the note that it was restored
//	compaction, before the rename      the old database, and meta.db.new, which the next start removes
//	compaction, after the rename       either database, with the same state: none is written before the name is on disk
//	rebuild, before the rename         the damaged database, and meta.db.rebuilt, which the next start removes
//	rebuild, after the rename          either database, as for a compaction
//	upgrade                            the old format or the new one: it is one transaction
//	object written                     kill: the bytes; power: any mix of old and new pages, and sizes
//	object made or removed             kill: as done; power: done or not
//	Flush, Sync                        before its end as above; after its end what was written before its begin
//
// bbolt writes data pages, flushes, writes the meta page, flushes. A failed write or flush is never tried again: the
// kernel may have dropped the pages and forgotten the error. The device stops, and what was not reported committed is
// replayed by the clients.
//
// Open flushes the database and drops the host's pages of it before it reads: after a failed flush they show what is not on
// the disk, and no later flush would write them. Where the file system below is FUSE, syncfs reaches nobody; there each
// object and folder is flushed by itself, after a start all that there are.
package boltdev
