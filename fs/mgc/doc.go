// Package mgc is the configuration client: it registers targets with the MGS, fetches the configuration, watches it,
// and reports how targets are.
//
// The configuration comes in pages, and after that as the changes since a version; package mgs defines both. assembly.go puts them together,
// so callers always get a whole configuration. Only Fetch renews the space, state and damage of all targets.
//
// Invariant: a configuration has the version of its first page. Later pages may be newer, and the next changes cover the difference.
//
// The last configuration is kept in a file (0600, replaced whole), so that a process can start from it while the MGS is
// silent.
//
// Every configuration's permanent parameters go to the process's tree (package stats) as they are read. What a process of
// several MGCs hears twice is applied once.
//
// Lock order: MGC.applyMu, then MGC.mu; neither is held across a request, applyMu is while parameters are set.
package mgc
