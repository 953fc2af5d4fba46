// Package sim has only tests. It runs the product's servers and sessions under testing/synctest, on the network of package simnet and
// the disks of package simdisk, with production timeouts and without root. A seeded generator plays users, an administrator and faults,
// and package model judges what they see. CONTRIBUTING.md says how to run it and how to add an operation.
//
// Words:
//
//   - seed: a number that fixes the cluster's shape, the kinds of operations, and the draws of each step. It does not fix the order of
//     goroutines, so two runs of a seed can part ways where a result depends on timing.
//   - step: one operation of the table in run_test.go. Steps follow each other; the calls within the step "overlap" do not.
//   - ambush: a short fault that strikes in the middle of a step. All other faults last until a recovery.
//   - recovery: the administrator ends all faults and follows the manual until health is green. Then everything is compared.
//   - violation: a kind of wrong behaviour. The first one ends the run.
//
// The files, from the bottom: history (output and result), cluster (hosts and processes), client and tools (the calls of applications,
// lfs and lctl), run (the generator), users, overlap, sharing, leases, admin, faults, ambush and recover (the operations), audit (the comparison with the
// model), seeds (a process for each seed) and scenarios (fixed orders of steps).
//
// Left out are the kernel and package fusefs, TLS, the dashboard, and a disk that fails a write for lack of room: a full disk is one
// whose statfs says so.
package sim
