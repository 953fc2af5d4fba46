// Package fair shares a bounded resource: a Queue among the users and jobs that wait for it, a Budget among the targets of a server.
// A Pacer keeps flows that wait for a rate limit from filling a client's request slots. Turns shares a server's processors.
//
// # Words
//
//   - flow: the requests of one job of one user.
//   - cost: what a request takes of the resource, in bytes. A resource that is counted in requests gives each the cost Quantum.
//   - deficit: what a user or job may still be served in this round (Shreedhar and Varghese, deficit round robin). It may be overdrawn by one
//     request, and the debt is carried into the next rounds.
//
// Invariant: users that keep requests waiting are served equal costs, within one request and one Quantum. So are the jobs of a user. The requests
// of a flow are served in the order of their arrival.
//
// Invariant: a Queue has state only for requests that wait. It is bounded by them, and whoever owns it bounds those.
package fair
