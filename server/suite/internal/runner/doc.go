// Command runner runs the module's tests for make test, several processes at a time. Run it in the module's root.
//
// go test runs the tests of a package in one process, and t.Parallel is not safe for tests that use mounts: a child process inherits, and at
// its exec flushes, the descriptors that other tests hold on a stopped mount, and a page fault there blocks the garbage collector. Tests
// that count goroutines or allocations cannot share a process either. So the runner builds each test binary once and starts it many times.
//
// Words: a stage is one way to build and choose tests (race, memory, suite). A job is one process of a test binary: a package, in the suite
// a source file, or one test that .ci/schedule names. A class says what may run beside a job (busy, waits, host, alone).
package main
