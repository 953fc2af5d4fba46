// Package audit records who has changed what. The dispatcher of package command uses it for commands, and the
// parameter socket and the dashboard for the parameters that they set.
//
// Invariant: no event holds a token or a credential.
package audit
