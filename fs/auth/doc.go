// Package auth is how a node proves who it is, and finds out who others are. docs/security.md has the whole picture.
//
// Words:
//
//   - authority: the key, with its certificate, that signs the certificates of one file system. The process of the MGS, home, has it.
//   - generation: one key of the authority. A rotation makes the next, whose certificate the one before signs. That is trusted until it is retired.
//   - fingerprint: the SHA-256 of a generation's certificate. pin: the fingerprint of the first generation, which names the authority for good.
//   - token: a fingerprint and a secret. The fingerprint proves home to a node that joins, and the secret proves that node to home.
//   - credential: a node's key, its certificate, and the authority's certificate. It names no address.
//   - petition: a node's request for a certificate, the first one (to join) or a later one (to renew).
//
// A connection is TLS 1.3 with one of three application protocols. Their messages are a length (2 bytes, big-endian) and JSON:
//
//	strake/1       both show certificates; the server sends a verdict; if it has no error, frames of package rpc follow
//	strake-join/1  the client may have no certificate; it sends a Petition, the server a verdict, and the connection ends
//	strake-join/2  the same, and the Petition may confirm that a certificate is stored
//
// Invariant: nothing that a peer without a valid certificate sends reaches package rpc.
//
// Invariant: a secret is sent only to a server that has proven to be home of the token's authority. A node's key is never sent.
//
// Invariant: when Guard.Learn returns, no connection with a node that the configuration revokes, or under a generation that it retires,
// is open, and none is made later.
//
// Invariant: a Keeper never changes its node. It confirms a certificate only when a restart would find that.
//
// Lock order: Keeper.renewing, held during a renewal and during Options.Hold; Keeper.mu, held while files are written; Guard.mu stands alone.
package auth
