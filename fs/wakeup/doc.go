// Package wakeup keeps the processors of a machine from sleeping deeply while requests come.
//
// Words:
//
//   - wake-up latency: the time from when a thread can run until it does, on a processor that had nothing to do. It is most of what a
//     small request costs: each one wakes three or four threads in turn.
//   - to hold: to keep /dev/cpu_dma_latency open with 0 microseconds written to it (Linux, "PM Quality of Service"). Idle
//     processors of the whole machine then wait awake, at the price of power. The kernel forgets it when the file is closed, by
//     whatever end of the process.
//   - to spin: of a thread that expects its next request or answer within microseconds: to ask for it again and again instead of sleeping. It needs no
//     device, and works on virtual machines whose kernel has no say in how processors idle.
//   - to park: of a request that waits for a reply: to lend its thread to other requests, so that none has to be woken for them.
//
// Measured: a byte there and back over pipes between two processors of a virtual machine takes 50 to 70 µs, and 4.6 µs while
// a process holds.
//
// Invariant: nothing is held a second after requests have become few, nor after Close.
package wakeup
