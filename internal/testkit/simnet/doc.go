// Package simnet is a faulty network in memory, for tests under testing/synctest. It behaves as TCP does: a connection delivers its
// bytes in order and once, late or never. No program links it.
//
// Words: a host has a name, and links to all other hosts. An endpoint is one process on a host, and owns listeners and connections.
// A link is one direction between two hosts. A link that is cut holds its bytes back until it is healed.
//
// Writes never wait, so a sender's own flow control is the only bound on what is under way.
//
// Lock order: Network.mu is the only mutex, and is not held while anything waits.
package simnet
