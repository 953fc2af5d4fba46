// Package ost is the object storage target as its peers see it. It decodes requests, checks capabilities, takes extent
// locks, and admits changes against grants and quota. Then it calls package ofd (server/internal/ofd), which has the
// objects, their checksums, the commit and crash recovery. Package undo keeps their old bytes for snapshots.
//
// Words, besides those of package ofd (Lustre Operations Manual; parameters obdfilter.*):
//
//   - lockless: a request that names no lock of its sender; the OST takes a local one for as long as it runs.
//   - group: the objects of one MDT, numbered by its index. A further MDT is any but MDT 0 (mdts.go).
//   - epoch: orders the starts of an MDT. fence: the highest epoch of a group, with the uuid that has stated it (fence.go).
//   - hold: a local lock that an MDT keeps across requests (hold.go). layout fence: see layoutfence.go.
//   - shared hold: one whose range another OST may read, by showing its capability (share.go). fetch: that OST's read, and its write of the
//     bytes under a hold of its own (fetch.go). source: the OST that it reads from (sources.go).
//   - grant: space promised to a client for data that it has not written back yet.
//   - standing: whether the data directory is current (standing.go). Every commit of the OFD carries it.
//
// Invariant: the sum of grants is never above half the free space when the last grant was given, less the reserve.
//
// Invariant: bytes of an object are read and changed for a request only under a lock: one of the sender's, checked, or a local one.
//
// Invariant: an MDT changes only objects of its group, reads only their bytes, and only their refusals, offers and damaged history are reported to it.
//
// Invariant: another OST has no export, and can only read under a shared hold. That read counts as a request of the hold's MDT.
//
// Invariant: a fetch keeps no lock while it waits for its source, and writes only if its hold has lasted until then.
//
// Invariant: when an MDT's CONNECT with an epoch is answered, the fence is on disk, and no request of another MDT of the group runs or will run.
//
// Lock order: OST.fencing is held while requests are waited for, and no request takes it. A request's extent lock comes
// before all locks of package ofd, none of which is held while it is waited for.
//
// The README beside this file has the rules of locks, replay and fences.
package ost
