package authority

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/status"
)

const (
	keyFormerKeys = Prefix + "c"
	// formerKeysMax bounds the former keys of capabilities. What an older one has signed is taken for forged.
	formerKeysMax = 32
	// nodeKeysMax bounds the public keys that are recorded of a node. Processes that share a credential renew it each by itself.
	nodeKeysMax = 8
)

// formerKey is a key of capabilities that a rotation replaces. Signs says that it still does: the new one must not before every OST knows it.
type formerKey struct {
	permit.OtherKey
	Signs bool `json:"signs,omitempty"`
}

// Keys is what the other servers and the clients must know of rotations.
type Keys struct {
	// Authorities is that of auth.Signer.
	Authorities []byte
	Permits     permit.Keys
}

// Keys returns nil before the first rotation. What it returns may not be on disk yet.
func (a *Authority) Keys() *Keys {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.signer.Load()
	if s.Stage() == 0 {
		return nil
	}
	k := permit.Keys{Signing: s.Derive("strake capabilities"), Generation: s.Stage().Generation()}
	for _, former := range a.formerKeys {
		if former.Signs {
			k.Signing, former.Key = former.Key, k.Signing
			k.Generation--
		}
		k.Others = append(k.Others, former.OtherKey)
	}
	return &Keys{s.Authorities(), k}
}

// Stage says how far the rotations are.
func (a *Authority) Stage() auth.Stage { return a.signer.Load().Stage() }

// Rotate makes the next generation, which signs all certificates from now on. signing is the key of capabilities that is in use. It
// waits for the disk. The caller tells the other nodes.
func (a *Authority) Rotate(ctx context.Context, signing permit.Key) error {
	return a.change(ctx, func(now time.Time) (edits, error) {
		if a.Stage().Rotating() {
			return nil, status.Errorf(status.Invalid, "the keys are being replaced already: see strake key status, and finish with strake key retire")
		}
		next, err := a.signer.Load().Next(now)
		if err != nil {
			return nil, err
		}
		former := append(slices.Clone(a.formerKeys), formerKey{OtherKey: permit.OtherKey{Key: signing}, Signs: true})
		return edits{keySigner: next.Bytes(), keyFormerKeys: encode(former[max(len(former)-formerKeysMax, 0):])}, nil
	})
}

// SignWithNewKey has the new key of capabilities sign, while the one before stays valid. It waits for the disk. The caller tells the other nodes.
func (a *Authority) SignWithNewKey(ctx context.Context) error {
	return a.change(ctx, func(time.Time) (edits, error) {
		former := slices.Clone(a.formerKeys)
		if len(former) == 0 {
			return nil, nil
		}
		former[len(former)-1].Signs = false
		return edits{keyFormerKeys: encode(former)}, nil
	})
}

// Retire ends the trust in the generation before, at a time of the clock by which capabilities age. It waits for the disk. The caller
// tells the other nodes.
func (a *Authority) Retire(ctx context.Context, nowNsec int64) error {
	return a.change(ctx, func(time.Time) (edits, error) {
		if !a.Stage().Rotating() {
			return nil, nil
		}
		former := slices.Clone(a.formerKeys)
		if len(former) > 0 {
			former[len(former)-1].Signs = false
			former[len(former)-1].RetiredNsec = nowNsec
		}
		return edits{keySigner: a.signer.Load().Settled().Bytes(), keyFormerKeys: encode(former)}, nil
	})
}

// noteStored records that a node has stored the certificate that it shows, which may be nil. One of an earlier generation says nothing.
// It waits for the disk.
func (a *Authority) noteStored(ctx context.Context, shown *auth.Certificate) error {
	return a.change(ctx, func(time.Time) (edits, error) {
		if shown == nil || shown.Authority != a.signer.Load().Fingerprint() {
			return nil, nil
		}
		old := a.nodes[shown.ID]
		if old == nil || !old.Unstored {
			return nil, nil
		}
		n := *old
		n.Unstored = false
		return edits{n.key(): encode(n)}, nil
	})
}

// KeyStatus names, in order, the nodes that have stored no certificate of the current generation, unless they are revoked or have expired.
func (a *Authority) KeyStatus() *auth.KeyStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	s, now := a.signer.Load(), a.o.Now()
	k := &auth.KeyStatus{Generation: s.Stage().Generation(), Authority: s.Fingerprint().String(), Rotating: s.Stage().Rotating(), Nodes: []string{}}
	for _, n := range a.nodes {
		behind := n.Generation < k.Generation || n.Unstored
		if behind && !n.Revoked && now.Before(n.Expires) {
			k.Nodes = append(k.Nodes, n.Name)
		}
	}
	slices.Sort(k.Nodes)
	return k
}

// credibleLocked returns what a requester is known to be, or nil. A certificate of an earlier generation says nothing, since
// whoever has a backup can sign one. Its holder is known by its own key, which no backup has.
func (a *Authority) credibleLocked(p *auth.Petition, shown *auth.Certificate, now time.Time) *auth.Certificate {
	s := a.signer.Load()
	// A generation is ahead of the authority after a restore.
	if shown != nil && (s.Stage() == 0 || shown.Authority == s.Fingerprint() || shown.Generation > s.Stage().Generation()) {
		return shown
	}
	if p.Proven == nil || a.nodes[p.Proven.ID] == nil {
		return nil
	}
	n := a.nodes[p.Proven.ID]
	if !n.isProvenBy(p, s.Stage().Rotating(), now) {
		return nil
	}
	return &auth.Certificate{Identity: n.identity(), Issued: n.Issued, Expires: n.Expires}
}

// olderKey is the public key of a certificate that is not a node's newest.
type olderKey struct {
	Key        []byte    `json:"key"`
	Generation uint32    `json:"generation,omitempty"`
	Expires    time.Time `json:"expires"`
}

// isProvenBy reports whether a requester is the node. The newest key always proves that. An older one does if it asks again for
// the certificate whose reply was lost; or, until it expires, during a rotation and while the node has got no later generation.
func (n *node) isProvenBy(p *auth.Petition, rotating bool, now time.Time) bool {
	older := n.older(p.Proven.Key)
	if older == nil {
		return bytes.Equal(p.Proven.Key, n.Key)
	}
	olderIsValid := now.Before(older.Expires) && (rotating || older.Generation == n.Generation)
	return bytes.Equal(p.Key, n.Key) || olderIsValid
}

// older returns nil for the newest key, and for one that is not on record.
func (n *node) older(key []byte) *olderKey {
	i := slices.IndexFunc(n.OlderKeys, func(k olderKey) bool { return bytes.Equal(k.Key, key) })
	if i < 0 || bytes.Equal(key, n.Key) {
		return nil
	}
	return &n.OlderKeys[i]
}

func (n *node) knows(key []byte) bool { return bytes.Equal(key, n.Key) || n.older(key) != nil }

// certified makes a key the node's newest. Call it before Expires changes.
func (n *node) certified(key []byte, generation uint32) {
	if len(n.Key) > 0 && !bytes.Equal(key, n.Key) {
		n.remember(olderKey{n.Key, n.Generation, n.Expires})
	}
	n.Key = key
	n.Generation = generation
}

func (n *node) remember(k olderKey) {
	n.OlderKeys = slices.Concat(n.OlderKeys[max(len(n.OlderKeys)-nodeKeysMax+1, 0):], []olderKey{k})
}
