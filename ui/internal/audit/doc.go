// Package audit records who has changed what. The parameter socket and the dashboard both use it, since they alone know the user.
//
// Invariant: no event holds a token or a credential.
package audit
