// Command runner runs one tier of the module's tests, several processes at a time. Run it in the module's root.
//
// go test runs the tests of a package in one process, and t.Parallel is not safe for tests that use mounts: a child process inherits, and at
// its exec flushes, the descriptors that other tests hold on a stopped mount, and a page fault there blocks the garbage collector. Tests
// that count goroutines or allocations cannot share a process either. So the runner builds each test binary once and starts it many times.
//
// Words:
//   - A tier is a set of tests that one command runs: test (make test), ci (what .ci/run adds), full (make test-full) and soak (make soak).
//   - A part is a share of the tier soak.
//   - A stage is one way to build and run tests, such as with the race detector.
//   - A job is one process: the tests of a package or a source file, one test that .ci/schedule names, or a make target.
//   - A class says what may run beside a job.
//
// Invariants, which TestEveryTestRuns checks on the module itself:
//   - The tiers test and ci together run the tests whose first tier is one of them, and full runs all tests whose first tier is not soak.
//   - The parts of soak together run every test.
//
// A job fails unless each of its tests reports a result.
package main
