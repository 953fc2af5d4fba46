// Package alert tells administrators by webhook and by mail when a finding of health begins and when it ends.
//
// Words:
//
//   - destination: a webhook, a mailbox, or a heartbeat, which gets a call each minute and no messages. The MGS stores all destinations.
//   - alert: a finding that has lasted long enough to be announced. Findings of one kind and subject are one alert.
//   - message: the beginnings, or the ends, of the alerts of one kind at one moment.
//   - silence: a time in which the findings that it selects begin no alert.
//   - refusal: a destination's word that it will never take a message. That message is set aside.
//   - ledger: the open alerts, who was told of each, and the messages that are not delivered yet.
//   - shared ledger: the leader's, which the MGS stores, so that the next leader repeats nothing.
//   - own ledger: a replica's for the one alert that no leader can send, which is that the MDT is not served.
//
// Invariant: a destination gets the messages of an alert in order. An end lacks its beginning only if that was refused, or dropped by a
// full outbox.
//
// Invariant: an alert ends only when its finding is known to be gone.
//
// Invariant: a message is in a stored ledger before it is sent, unless storing fails. So a crash can repeat a message, under the
// same ID, and cannot lose one.
//
// Invariant: no error and no listing holds a password, or more of a webhook's URL than its scheme and host.
//
// ledger.go and outbox.go decide, by functions of the time and the findings. watcher.go runs them, with a sender for each destination.
// There is no lock: one goroutine owns a Watcher, and each delivery returns its result on a channel.
package alert
