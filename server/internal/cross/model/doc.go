// Package model has only tests. They search all states of a small model of the protocol of package cross, and show
// that it needs each of its rules.
//
// The model leaves out clients' caches and leases, reply slots, quota, space, damage, snapshots and restores. An
// operation is a fixed set of records with the values that it expects, so the lookup of names is left out too.
//
// The model names locks by their operation, so a second prepare request has to wait for the reply to the release.
// Package cross gives each prepare request a hold of its own instead.
package model
