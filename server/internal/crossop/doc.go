// Package crossop makes the changes of names that involve several MDTs: mkdir, link, restore, unlink, rmdir and rename. Package
// cross makes them atomic, and package mdop checks and applies them as it does on one MDT. A file system has one MDT, so no server
// uses the package.
//
// # An operation
//
// A request goes to its directory's MDT. If that fails with status.Remote, it has changed nothing, and the request goes to the
// [Coordinator] on MDT 0:
//
//  1. Plan. The coordinator runs a trial (package mdop), and fetches each record that the trial lacks, without locks.
//  2. Prepare. Each [Member] locks its own of these records by their roles, sets aside the quota for a new inode, and reads them again.
//  3. Decide. The coordinator repeats the trial on the locked records. If it needs other records or locks now, it starts over.
//  4. Apply. Each member makes the whole change, with copies for the foreign records. Package mdd skips the steps on those.
//
// Invariant: the result of an operation, also a refusal by its checks, rests only on records that were locked at the same time.
//
// Invariant: a request that reads through [Member.Gate] sees each decision that was made before the request began.
//
// Invariant: the ancestors that a rename has walked are locked, and so is the rename lock of each participant.
//
// # Limits
//
// The package knows no exports. It recalls no directory that a client holds for write-back, checks neither filesets nor
// UnlinkRequest.found_dir, and does not tell the trash or the client that a removed file is still open.
//
// # Lock order
//
// A member takes the locks of package mdop in that package's order. holds.mu is taken last, and alone.
package crossop
