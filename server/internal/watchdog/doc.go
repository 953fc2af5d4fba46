// Package watchdog tells whether the disk under a directory is sound, very slow, hung or failed.
//
// Words:
//
//   - probe: a write and flush of one block of a file without a name. One runs each second, so an idle disk is checked too.
//   - step: a quarter of a second in which this process has run. All times are counted in steps, so a process that was stopped or
//     starved does not blame its disk.
//   - busy: the block device completes writes at a rate that a sick disk does not reach.
//   - stalled: a step through which a probe has waited although the disk was not busy.
//
// A full disk is sound. The state is about one disk: whoever acts on Slow must first see that another disk is better.
//
// Invariant: only the probe's goroutine touches the disk. Nothing waits for that goroutine without a bound.
package watchdog
