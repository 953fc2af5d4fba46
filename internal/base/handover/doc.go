// Package handover lets the goroutine that reads a request also serve it, which saves waking a thread for each request. While that goroutine serves,
// nobody reads. So reading is handed to another goroutine when the request announces a wait (WillWait), or else when it has stalled (Timer).
// The readers of /dev/fuse and both ends of an RPC connection work this way. Await and Cond are waits that announce themselves.
//
// Invariant: WillWait is a matter of speed only. A wait that is not announced delays other requests until the Timer's next check.
package handover
