// Package authority keeps who belongs to a file system: the key that signs certificates, the tokens, and the nodes. Its words are those of
// package auth.
//
// Invariant: a token, a certificate and a revocation are on disk before they are answered.
//
// Invariant: no two nodes that are not revoked are given one name, and no two nodes one number.
//
// Invariant: a revoked node is listed as such until every certificate of it has expired. An expired certificate is renewed only if it is the
// newest of a node that is known and not revoked.
//
// Invariant: no certificate is issued on the word of an earlier generation, but only for a token or for a node's key that is on record.
//
// Stored in the table of the MGS, so that a backup of the MDT holds it all:
//
//	"Ak"                     the signer, as auth.Signer.Bytes draws it
//	"Ac"                     the former keys of capabilities, JSON of []formerKey
//	"Al"                     the lifetime of certificates, as time.Duration prints it
//	"At" digest(64 hex)      a token, JSON of type token: its secret is not stored
//	"An" number(16 hex)      a node, JSON of type node
//
// Lock order: Authority.mu alone; the MGS may hold its own. It is held across a publish, never across a wait.
package authority
