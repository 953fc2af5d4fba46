// Package admin has the values by which a file system is administered, and runs the commands that take long.
// Servers, lctl, doctor and the dashboard share it. To add a command to lctl and the dashboard, read the doc.go of
// internal/admin/command.
//
// Words:
//
//   - job: a place where one long command runs at a time: the drain of one OST, the rebalance, the compaction of one
//     target, or the backup of the MDT. A [Job] names it. It has nothing to do with the jobs of lctl job_stats.
//   - command: what an administrator has a job do, a [Command]. It goes on after its caller has left.
//   - status: the state, progress and error of a job's last command, a [Status].
//   - runner: what executes the commands of one job, a [Runner]. [Jobs] has the runners of a process.
//   - finding: one thing that is wrong, and what to do about it, a [Finding]. Package internal/health makes them.
//
// Within a process, commands and statuses are values. Between processes they travel as the text of the job's
// parameter, which every release reads and writes. Only text.go knows that text.
//
// Invariant: a runner executes at most one command, and none after its context has ended.
//
// Lock order: Jobs.mu and Runner.mu are taken alone. Runner.mu is held while its spawn function is called,
// which may take Tasks.mu.
package admin
