package server

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/cadence"
	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/server/authority"
	"github.com/strakefs/strake/server/internal/peers"
)

// This file replaces the file system's keys: it carries out strake key, and has the replicas follow.

// formatRotation is the first on-disk format whose authority can have generations.
const formatRotation = 5

// serveKeys takes one command at a time, so that what is announced is on disk.
func (m *mds) serveKeys(ctx context.Context, q *auth.Order) (out auth.Outcome, err error) {
	if m.n.trust.guard == nil {
		return out, status.Errorf(status.Invalid, "with --insecure no keys protect the file system: turn TLS on first")
	}
	m.rotation.Lock()
	defer m.rotation.Unlock()
	switch q.Verb {
	case auth.VerbRotate:
		err = m.rotate(ctx)
	case auth.VerbRetire:
		out.Untold, err = m.retire(ctx, q.Force)
	}
	out.Keys = m.keyStatus(ctx)
	return out, err
}

func (m *mds) keyStatus(ctx context.Context) *auth.KeyStatus {
	k := m.authority.KeyStatus()
	k.Replicas = []string{}
	k.Mounts = []string{}
	if k.Rotating {
		k.Mounts = append(k.Mounts, m.mountsBefore(ctx, k.Generation)...)
		k.Replicas = append(k.Replicas, m.replicasBehind(m.authority.Stage())...)
	}
	return k
}

// verbMountsBefore asks an MDT for the mounts that may hold tickets of an earlier generation of the keys.
const verbMountsBefore peers.Verb[uint32, []string] = "keys_mounts_before"

func (m *mds) serveMountsBefore(_ context.Context, generation uint32) ([]string, error) {
	mounts := m.mdt.MountsBefore(generation)
	if m.n.nodemaps.guard.Keys().Generation < generation { // It may yet give old tickets to any mount.
		mounts = append(mounts, "those of "+m.name+", which does not sign with the new keys yet")
	}
	return mounts, nil
}

// mountsBefore names the mounts that may need the keys before a generation, at any MDT.
func (m *mds) mountsBefore(ctx context.Context, generation uint32) []string {
	mounts := m.mdt.MountsBefore(generation)
	ctx, cancel := context.WithTimeout(ctx, announceTime)
	defer cancel()
	results, _ := verbMountsBefore.CallEach(ctx, m.peers, m.peers.Others(), generation) // Each result has its error.
	for _, r := range results {
		if r.Err != nil {
			r.Reply = []string{"those of " + m.peers.Name(r.MDT) + ", which does not reply"}
		}
		for _, name := range r.Reply {
			if !slices.Contains(mounts, name) {
				mounts = append(mounts, name)
			}
		}
	}
	return mounts
}

// replicasBehind names those that are not known to have stored a stage.
func (m *mds) replicasBehind(stage auth.Stage) (names []string) {
	if m.alone() {
		return nil
	}
	group := m.n.Replicas()
	for i := range group.Replicas {
		if r := &group.Replicas[i]; auth.Stage(r.KeyStage) < stage {
			names = append(names, r.Node)
		}
	}
	return names
}

func (m *mds) rotate(ctx context.Context) error {
	if m.groupFormat() < formatRotation {
		return status.Errorf(status.Refused, "this needs every replica to be upgraded and up once: see lctl replica_status")
	}
	if old := m.mgs.Outdated(); len(old) > 0 {
		return status.Errorf(status.Refused, "upgrade these first, since their version cannot follow: %s", phrase.Printable(phrase.Some(6, old)))
	}
	// The wait outlasts the command: what has been published must be announced.
	if err := m.authority.Rotate(m.lifetime.ctx, *m.n.nodemaps.guard.Key()); err != nil {
		return err
	}
	if len(m.awaitServers(ctx)) > 0 {
		return nil // retire takes the next step.
	}
	return m.signWithNewKey()
}

// awaitServers announces the keys, and returns the targets whose servers have not confirmed them in time.
func (m *mds) awaitServers(ctx context.Context) []string {
	version := m.announceKeys()
	return m.await(ctx, announceTime, func() []string { return m.mgs.Unconfirmed(version) })
}

// await waits up to limit until lagging names nobody, and returns whom it has named last.
func (m *mds) await(ctx context.Context, limit time.Duration, lagging func() []string) []string {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if names := lagging(); len(names) == 0 || ctx.Err() != nil || m.lifetime.ctx.Err() != nil {
			return names
		}
		<-tick.C
	}
}

// signWithNewKey makes the mounts reissue what they hold. An OST that lacks the new key would take its capabilities for forged.
func (m *mds) signWithNewKey() error {
	if err := m.authority.SignWithNewKey(m.lifetime.ctx); err != nil {
		return err
	}
	m.announceKeys()
	return nil
}

// awaitReissue returns nil when no mount needs the old key of capabilities. With force it gives the mounts their time, and does not insist.
func (m *mds) awaitReissue(ctx context.Context, force bool) error {
	generation := m.authority.Stage().Generation()
	if m.n.nodemaps.guard.Keys().Generation < generation {
		if targets := m.awaitServers(ctx); len(targets) > 0 && !force {
			return status.Errorf(status.Again,
				"these targets have not confirmed the new keys: %s. One that is down must be started or removed, or needs --force", phrase.Some(6, targets))
		}
		if err := m.signWithNewKey(); err != nil {
			return err
		}
	}
	mounts := m.await(ctx, announceTime, func() []string { return m.mountsBefore(ctx, generation) })
	if len(mounts) > 0 && !force {
		return status.Errorf(status.Again,
			"these mounts still need the old keys: %s. One of release 0.2.0 must be unmounted, or needs --force", phrase.Printable(phrase.Some(6, mounts)))
	}
	return ctx.Err()
}

// retire returns the targets and the replicas that have not confirmed. It may be repeated.
func (m *mds) retire(ctx context.Context, force bool) (untold []string, err error) {
	switch k := m.keyStatus(ctx); {
	case k.Generation == 0:
		return nil, status.Errorf(status.Invalid, "there are no old keys: begin with strake key rotate")
	case len(k.Replicas) > 0:
		return nil, status.Errorf(status.Again,
			"these replicas have not stored the new keys yet: %s. One that is down must be started or removed", phrase.Some(6, k.Replicas))
	case k.Rotating && len(k.Nodes) > 0 && !force:
		return nil, status.Errorf(status.Again,
			"these nodes lack a new certificate: %s. One that is off must be started or revoked, or needs --force. "+
				"One that runs may be unable to store it: see its log", phrase.Some(6, k.Nodes))
	}
	if m.authority.Stage().Rotating() {
		if err := m.awaitReissue(ctx, force); err != nil {
			return nil, err
		}
	}
	if err := m.authority.Retire(m.lifetime.ctx, m.n.nodemaps.guard.NowNsec()); err != nil {
		return nil, err
	}
	version := m.announceKeys()
	// The servers confirm once they have connected and registered anew.
	untold = m.await(ctx, announceTime+3*reportEvery, func() []string {
		return append(m.mgs.Unconfirmed(version), m.replicasBehind(m.authority.Stage())...)
	})
	if m.lifetime.ctx.Err() != nil {
		return nil, errLeaderChanged
	}
	return untold, nil
}

// announceKeys puts the authority's keys in force here, has the MGS tell them, and returns the version of that configuration.
// Precondition: a rotation has begun, and the keys are on disk.
func (m *mds) announceKeys() uint64 {
	k := m.authority.Keys()
	m.n.takeSecret(m.authority.Secret())
	m.mgs.ExpectReconnects() // Before any connection is closed: by the followers after a rotation, and by everybody after a retirement.
	version := m.mgs.SetKeys(k.Authorities, k.Permits)
	rpc.Learn(m.n.net, m.mgs.Config())
	return version
}

// takeSecret has an MDS process issue its credentials with a later secret, at once. Before becomeIssuer it does nothing.
func (n *Node) takeSecret(secret []byte) {
	t := &n.trust
	t.secretMu.Lock()
	defer t.secretMu.Unlock()
	if t.secret == nil {
		return
	}
	c, err := authority.IssueHome(secret, n.group().Name(), n.o.Config.CertLifetime)
	if own := t.guard.Credential(); err == nil && c.Pin() == own.Pin() && c.Stage() > own.Stage() {
		t.secret = secret
		t.guard.SetCredential(c)
	}
}

func (t *trust) issuingSecret() []byte {
	t.secretMu.Lock()
	defer t.secretMu.Unlock()
	return t.secret
}

// followKeys keeps a replica's credential and identity at the stage that the MGS tells, until ctx ends. The secret comes from the
// replica's own tables, so one that was removed from the group never gets it.
func (n *Node) followKeys(ctx context.Context) {
	t := &n.trust
	for stored := auth.Stage(0); ctx.Err() == nil; {
		if n.group().Replicated() && min(stored, t.guard.Credential().Stage()) < t.guard.Stage() {
			stored = max(stored, n.storeSecret(ctx))
		}
		if m := n.mds.Load(); m != nil && m.mgs != nil && m.hasLateFollower() {
			m.mgs.ExpectReconnects()
		}
		select {
		case <-cadence.Next(time.Second):
		case <-ctx.Done():
		}
	}
}

// hasLateFollower reports whether a replica that is up has yet to connect anew for the new keys: see storeSecret.
func (m *mds) hasLateFollower() bool {
	stage := m.n.trust.guard.Stage()
	return stage.Rotating() && slices.ContainsFunc(m.n.Replicas().Replicas, func(r membership.Replica) bool {
		return r.Role != membership.Down && r.Node != m.n.group().Name() && auth.Stage(r.KeyStage) < stage
	})
}

// storeSecret returns the stage that the replica's identity has afterwards, or 0 if that must be tried again.
func (n *Node) storeSecret(ctx context.Context) auth.Stage {
	g := n.group()
	if dev := g.Device(); dev != nil {
		_, at := mdsSpecs()
		secret, err := dev.Get(env.New(), at.registry, []byte(authority.SignerKey))
		// The tables of a leader also show what is not committed.
		if same, _ := g.AwaitApplied(ctx, dev.Last()); err == nil && same == dev {
			n.takeSecret(secret)
		}
	}
	secret := n.trust.issuingSecret()
	s, err := auth.ParseSigner(secret)
	if err != nil {
		return 0
	}
	// The retirement closes all connections that were made with old certificates. If the followers lost theirs together, they would elect
	// another leader. So they connect anew beforehand, one after the other.
	if s.Stage().Rotating() && !bytes.Equal(secret, g.Secret()) && !n.HasMDT() {
		if !isNextFollower(new(n.Replicas()), s.Stage()) || !n.trust.asking.TryLock() {
			return 0
		}
		n.trust.guard.Disconnect(auth.HomeID)
		n.trust.asking.Unlock()
	}
	if g.SetSecret(secret, uint32(s.Stage())) != nil {
		return 0 // Health tells of a disk that fails, and strake key status of the replica.
	}
	return s.Stage()
}

// isNextFollower reports whether all followers with a smaller name than this replica's have stored a stage.
func isNextFollower(group *membership.Status, stage auth.Stage) bool {
	return !slices.ContainsFunc(group.Replicas, func(r membership.Replica) bool {
		return r.Role == membership.Follower && r.Node < group.Self && auth.Stage(r.KeyStage) < stage
	})
}

// KeysRotating reports whether old keys wait to be retired. It is false unless HasMDT.
func (n *Node) KeysRotating() bool {
	a := n.trust.authority.Load()
	return a != nil && a.Stage().Rotating()
}
