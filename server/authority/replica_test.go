package authority

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
)

func TestOnlyAnMDSTokenMakesAReplica(t *testing.T) {
	o := newOffice(t)
	apply := func(roles rpc.Roles, name string) *auth.Petition {
		token := must(auth.ParseToken(must(o.NewToken(t.Context(), &auth.Order{Roles: roles, TTL: time.Hour}))))
		p := petition(token.Secret[:], name)
		p.Roles, p.Replica = roles, true
		return p
	}
	client := must(o.grant(petition(o.token(auth.Order{Root: true}), "taken"), nil))
	o.refused(apply(rpc.RoleClient, ""), nil, "--role mds")
	o.refused(apply(rpc.RoleOSS|rpc.RoleClient, ""), nil, "--role mds")
	o.refused(apply(rpc.RoleMDS, "taken"), nil, "another node's")
	p := apply(rpc.RoleMDS, "mds2")
	c := must(x509.ParseCertificate(must(o.Grant(t.Context(), p, nil, nil, nil))))
	if parseID(c.Subject.SerialNumber) != auth.HomeID || c.NotAfter.After(o.now.Add(applicantLifetime)) {
		t.Errorf("a certificate for %v until %v", c.Subject, c.NotAfter)
	}
	o.now = o.now.Add(2 * time.Hour)
	o.refused(p, nil, "expired")
	p.Secret = nil
	o.refused(p, client, "not known")
}
