// Package throttle applies the rules of package limit at one target.
//
// # Words
//
//   - bucket: the tokens of one rule at this target, for requests and for bytes. It holds what a tenth of a second brings.
//   - debt: tokens that were taken before they came. A request takes its tokens at once, and waits until that debt is paid.
//   - promote: to let a request go on without waiting, because a recall may be waiting for it. It is charged all the same.
//
// Invariant: a request waits before it has any lock or place at the disk.
//
// Invariant: no request waits longer than pollEvery while a lock of its client is recalled. That holds for all requests of the client, whatever
// their lock: at the client, the write that the recall needs may be queued behind any of them.
//
// Invariant: a bucket's debt is at most debtMax and one charge. Beyond that, requests wait without taking tokens, and what cannot wait is free.
//
// Waiting requests are bounded by the requests that clients may have in flight.
//
// Lock order: Limiter.mu and bucket.mu are taken alone.
package throttle
