// Package permit has what an MDT signs for a client, so that the client can prove later what it was allowed. docs/nodemaps.md says who needs it.
//
// Words:
//
//   - capability: the permit to read or write one object, which an OST asks for.
//   - ticket: the proof of an open, for an MDT that was started again. seal: the same of a change, for its replay.
//   - holder: the mount and the node that any of these is made for. To all others it is forged.
//   - old: a capability that is genuine, but past its lifetime or of nodemaps that have changed since.
//   - reissue: a mount gets all that it holds signed by a new key, so that the key before can be retired.
//   - ring: the newest capabilities that a client has of one file. slot: the last ones that were shown for one object.
//
// Invariant: a client never judges a capability's age. It shows what it has, and asks for a new one when an OST calls that old.
//
// Invariant: a slot that has given a capability for a mode gives one from then on, so a replay needs no MDT.
//
// There are no locks.
package permit
