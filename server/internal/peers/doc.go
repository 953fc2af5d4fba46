// Package peers carries requests between the MDTs of a file system. Each start of an MDT has a [Set], with a connection to every other MDT.
// A request is a [Verb], and travels as JSON.
//
// Invariant: a request runs once at most. It is never resent, and does not wait for an MDT that is away: it fails with [ErrAbsent], and may
// then have run, or may still run. An MDT is not away during the first two seconds in which its start is known: a request then waits for
// the connection, so that a command right after a start or a failover is not refused.
//
// Invariant: a reply comes from the MDT's present leader, since it passes the same gate as replies to clients.
//
// Requests are served during the replay window too. A handler that must not run then has to refuse by itself.
//
// Lock order: every mutex is taken alone, and none is held across a request.
package peers
