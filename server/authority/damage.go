package authority

import "time"

// SignerKey is the key of the authority's own key. Without that record the next start makes a new authority, which no node trusts.
const SignerKey = keySigner

// Verify returns an error for a record whose key has Prefix and that would keep the authority from opening.
func Verify(k, v []byte) error {
	a := &Authority{tokens: map[string]*token{}, nodes: map[uint64]*node{}}
	return a.load(string(k), append([]byte{}, v...))
}

// RevokedRecord returns a record that takes the place of the lost one of a revoked node.
func RevokedRecord(id uint64, now time.Time) (key, value []byte) {
	n := &node{ID: id, Revoked: true, Expires: now.Add(forgetAfter).UTC()}
	n.Name = "lost-" + n.key()[len(prefixNode):]
	return []byte(n.key()), encode(n)
}
