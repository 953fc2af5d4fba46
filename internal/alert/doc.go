// Package alert tells administrators by webhook and by mail when a finding of health begins and when it ends.
//
// Words:
//
//   - destination: a webhook or a mailbox. The MGS stores all destinations, so every replica has them.
//   - alert: a finding that has lasted long enough to be announced. Findings of one kind and subject are one alert.
//   - ledger: the open alerts, who was told of each, and the messages that are not delivered yet.
//   - shared ledger: the leader's, which the MGS stores, so that the next leader repeats nothing.
//   - own ledger: a replica's for the one alert that no leader can send, which is that the MDT is not served.
//
// Invariant: a destination gets the messages of an alert in order. An end lacks its beginning only if a full outbox has dropped that.
//
// Invariant: a message is in a stored ledger before it is sent, unless storing fails. So a crash can repeat a message, under the
// same ID, and cannot lose one.
//
// Invariant: no error and no listing holds a password, or more of a webhook's URL than its scheme and host.
//
// ledger.go decides, by functions of the time and the findings. watcher.go runs them. Watcher.mu is the only lock, and is held across no call.
package alert
