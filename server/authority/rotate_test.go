package authority

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/permit"
)

// renewal is the petition of one that has a key, and claims to be a node.
func renewal(c *auth.Certificate, key []byte) *auth.Petition {
	p := petition(nil, "")
	p.Proven = &auth.Proven{ID: c.ID, Key: key}
	return p
}

func TestOnlyItsOwnKeyTakesANodeThroughARotation(t *testing.T) {
	o := newOffice(t)
	secret := o.token(auth.Order{})
	first, off, forged := petition(secret, "on"), petition(secret, "off"), petition(nil, "").Key
	on, away := must(o.grant(first, nil)), must(o.grant(off, nil))
	must(0, o.Rotate(t.Context(), permit.Key{1}))
	o.crash()
	o.refused(petition(secret, ""), nil, "token has expired")
	o.refused(renewal(on, forged), on, "not on record")
	var last *auth.Petition
	for range 2 { // Two processes share the credential.
		last = renewal(on, first.Key)
		must(o.grant(last, on))
	}
	if k := o.KeyStatus(); !k.Rotating || !slices.Equal(k.Nodes, []string{"off"}) {
		t.Errorf("%+v", k)
	}

	must(0, o.Retire(t.Context(), 5))
	o.crash()
	o.refused(renewal(away, forged), nil, "not on record")
	o.refused(renewal(on, first.Key), nil, "not on record")
	if c := must(o.grant(last, nil)); c.ID != on.ID {
		t.Errorf("after a lost reply: %+v", c)
	}
	if c := must(o.grant(renewal(away, off.Key), nil)); c.ID != away.ID {
		t.Errorf("after being off: %+v", c)
	}
	must(o.Revoke(t.Context(), "on"))
	o.refused(renewal(on, last.Key), nil, "revoked")
}

func TestAnOlderKeyProvesANodeUntilItExpires(t *testing.T) {
	o := newOffice(t)
	first := petition(o.token(auth.Order{}), "")
	c := must(o.grant(first, nil))
	o.now = o.now.Add(defaultLifetime / 2)
	shared := []*auth.Petition{petition(nil, ""), petition(nil, "")} // Two processes renew one file, which keeps either key.
	for _, p := range shared {
		must(o.grant(p, c))
	}
	o.now = o.now.Add(defaultLifetime / 2)
	must(0, o.Rotate(t.Context(), permit.Key{1}))
	o.refused(renewal(c, first.Key), c, "not on record")
	must(0, o.Retire(t.Context(), 5))
	must(o.grant(renewal(c, shared[0].Key), nil))
}

func TestANewKeyOfCapabilitiesIsKnownBeforeItSigns(t *testing.T) {
	o, old := newOffice(t), permit.Key{1}
	must(0, o.Rotate(t.Context(), old))
	during := o.Keys().Permits
	must(0, o.SignWithNewKey(t.Context()))
	o.crash()
	both := o.Keys().Permits
	must(0, o.Retire(t.Context(), 5))
	after := o.Keys().Permits
	if both.Signing != after.Signing || both.Generation != 1 || !slices.Equal(both.Others, []permit.OtherKey{{Key: old}}) {
		t.Errorf("while the mounts reissue: %v", both)
	}
	if during.Signing != old || during.Generation != 0 || !slices.Equal(during.Others, []permit.OtherKey{{Key: after.Signing}}) {
		t.Errorf("during the rotation: %v", during)
	}
	if after.Signing == old || !slices.Equal(after.Others, []permit.OtherKey{{Key: old, RetiredNsec: 5}}) {
		t.Errorf("afterwards: %v", after)
	}
}

func TestKeyStatusCountsOnlyStoredCertificates(t *testing.T) {
	o := newOffice(t)
	first := petition(o.token(auth.Order{}), "full")
	old := must(o.grant(first, nil))
	old.Authority = o.signer.Load().Fingerprint()
	must(0, o.Rotate(t.Context(), permit.Key{1}))
	wantBehind := func(when string, want ...string) {
		t.Helper()
		o.crash()
		if got := o.KeyStatus().Nodes; !slices.Equal(got, want) {
			t.Errorf("%s: %q are behind, want %q", when, got, want)
		}
	}
	renew := func() *auth.Certificate {
		p := renewal(old, first.Key)
		p.WillConfirm = true
		c := must(o.grant(p, old))
		c.Authority = o.signer.Load().Fingerprint()
		return c
	}
	confirm := func(shown *auth.Certificate) {
		must(o.Grant(t.Context(), &auth.Petition{FSName: "strake", Stored: true}, shown, nil, nil))
	}

	renew()
	wantBehind("issued", "full")
	renewed := renew()
	wantBehind("issued twice", "full")
	confirm(nil)
	confirm(old)
	wantBehind("confirmed without the new certificate", "full")
	confirm(renewed)
	wantBehind("stored")
	renew()
	wantBehind("renewed by another process of the node")
}
