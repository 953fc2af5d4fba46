// Package undo keeps the old bytes of an OST's objects for the snapshots. It stands beside package ofd, which calls it
// before each change, and knows no request or extent lock.
//
// # Words
//
// Those of packages ofd and history, and:
//
//   - cut: here, a snapshot as this OST knows it: its epoch, and the transno up to which changes belong to it. A missed cut
//     is one that the OST was told of afterwards. A lost cut is one that it has made, and forgotten.
//   - header: an object's size, times and data version before its first change in an epoch.
//   - image: a block's bytes and checksum before its first change in an epoch. It may be a hole, or lost.
//   - undo file: the sparse file that has the images of one object and epoch, at the object's offsets.
//   - version: an object as one snapshot has it: the first header and the first image of each block with an epoch of at
//     least the snapshot's, or else what the object has now. Blocks behind the object's end are holes then.
//   - void: a version that the OST cannot vouch for. Reading it gives EIO.
//   - to vouch: the healer states that it has made a version equal to that of another copy.
//
// # The way of a first overwrite
//
//  1. The change passes the barrier, which a cut closes (barrier.go).
//  2. The old blocks are read, verified and written to the undo file, which is flushed (save.go).
//  3. Their checksums and the header are published, and committed.
//  4. Package ofd makes the change.
//
// An append only publishes the header, and does not wait.
//
// # The way of a truncate or a punch
//
// Saving a long range takes steps, between which cuts may fall (zeroing.go). The change counts as made when it began: the
// old bytes are saved once, for the snapshots before that, and later snapshots get what the object will have afterwards. A
// change of several objects begins with its reservation, and saves its images ahead (reserve.go). If the reservation
// ends early, those images make room for the ones that a later snapshot needs (unchanged.go). If room is lacking even so,
// the change frees the object's blocks as it saves them (overdraft.go).
//
// # Invariants
//
// An image is on disk before its block changes. A header is published before its object changes; if a crash loses it, the
// recovery saves it again from the object's record.
//
// No change runs during a cut, so each has a transno up to the cut's or has saved what it changes.
//
// A version that a client has read never changes. So the reader of a version that a reserved change would alter waits for
// the change, or ends the reservation.
//
// A version is void if its data version is above the cut's transno. So a missed cut or a missing header never shows newer
// bytes. Damage to the table of images voids the versions of the objects concerned.
//
// An undo file has a header of its epoch. The sweep removes one that a crash has left without.
//
// A damaged block has a lost image.
//
// # Lock order
//
// Store.updating or Store.overdrawing; ofd's Object.io; the barrier; an object's shard; then ofd's range locks, or Store.mu.
package undo
