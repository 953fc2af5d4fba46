// Package manage carries out what administrators ask about accounts, alerts and maintenance, for the parameter socket and the
// dashboard alike. It runs in every process that hosts the MGS, and sends the alerts.
//
// Words:
//
//   - settings: the accounts, the alert destinations and the silences. They are two documents of the MGS, which the leader changes.
//   - mirror: a process's copy of the settings in memory. It follows the leader, so that logins and alerts need no disk and no majority.
//
// Invariant: a Reply holds no hash, no password and no webhook's path.
//
// Invariant: one goroutine fills the mirror, so it never goes back to older settings of the same leader.
//
// Manager.changing is the only lock. The leader holds it from reading the settings until the new ones are on disk.
package manage
