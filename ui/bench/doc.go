// Package bench measures whole systems through their mounts: the command `strake bench`.
//
// An experiment is one subcommand. It has three parts:
//
//   - arms: what is compared. They are systems, which are mounted (strake in one process or in four, go-fuse's loopback,
//     a file system of the user's), or settings or sizes of one system.
//   - a workload: a measured loop in a directory, which knows nothing of systems. Most are in package load. A slice is
//     one arm's run of it, and a round has slices of every arm, so that a machine that slows down slows all of them.
//   - a target, "bar" in reports: the least ratio of one arm's rate to another's.
//
// Experiments share four steps:
//
//  1. withSystems starts and stops the systems, and a deployment is every cluster among them. trial is the short form
//     for one cluster. peers stops its systems itself, since it reports first and keeps no data after a failure.
//  2. A schedule takes the rounds, in paired, shuffled or rotating order. On top of it, pairing shares a time limit
//     among comparisons of two arms, and turns switches arms while one run of a workload goes on.
//  3. bootstrap.go gives a ratio its 95 % interval.
//  4. output.publish prints the report, and applies --check.
//
// For a new experiment follow permits.go: a trial, a comparison for each target, a lever that selects the arm, a gang as
// the workload, and pairing to run them.
//
// A tool runs one workload in a directory that its user names. A rank, as in MPI and IO500, is one of the processes that
// work together.
//
// Cold is said of a listing: its mount and the client's process are new, and with drop_caches the kernel has forgotten
// what lies below as well. That goes for both sides, since what strake's servers read is to the loopback its own data.
//
// Invariant: what a workload returns is a rate of work that was done: listings are compared with what was made, records
// of ranks with what they wrote, through one of the mounts, so that half of them come from another client.
//
// Workloads time only the loop itself. Rates are operations per second of wall time, or bytes per second; printed MiB/s
// are 2^20 bytes. What is left of a workload on the mount is removed outside the measured time.
package bench
