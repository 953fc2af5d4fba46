package config

import (
	"cmp"
	"time"

	"github.com/strakefs/strake/internal/base/units"
)

// DefaultCertDir is where a client keeps its certificates.
const DefaultCertDir = "/var/lib/strake/certs"

// Bounds of --cert-lifetime. Certificates count in whole seconds, and are renewed after a third.
const (
	minCertLifetime = 3 * time.Second
	maxCertLifetime = 10 * 365 * 24 * time.Hour
)

// Secret is a text that is not printed or logged with the configuration that holds it.
type Secret string

// String hides the text.
func (Secret) String() string { return "(not shown)" }

// MarshalText hides the text.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// resolveJoin reads how the node gets its certificate.
func resolveJoin(c *Config, s Settings) error {
	token, _ := s.one(KeyToken)
	dir, _ := s.one(KeyCertDir)
	c.Token, c.CertDir = Secret(token), cmp.Or(dir, DefaultCertDir)
	c.TokenFile, _ = s.one(KeyTokenFile)
	c.NodeName, _ = s.one(KeyNodeName)
	if text, ok := s.one(KeyCertLifetime); ok {
		var err error
		if c.CertLifetime, err = units.Duration(text, 0); err != nil || c.CertLifetime < minCertLifetime || c.CertLifetime > maxCertLifetime {
			return invalidf("%s: %q is no duration between %v and ten years; write 720h", s.origin(KeyCertLifetime), text, minCertLifetime)
		}
	}
	if s[KeyToken].Exposed {
		c.Notes = append(c.Notes, s.origin(KeyToken)+": every user can read the token, and join with it until it expires: chmod 600, or remove it once the node has joined")
	}
	switch {
	case c.Insecure == InsecureOff:
	case token != "" || c.TokenFile != "":
		return invalidf("%s: a token is for TLS, which this turns off; give one of them", s.origin(KeyInsecure))
	case c.Insecure == InsecureAny:
		c.Notes = append(c.Notes, "INSECURE: --insecure=any turns TLS off: whoever reaches a server can read and change every file, as root")
	default:
		c.Notes = append(c.Notes, "INSECURE: --insecure turns TLS off: every user of this host can read and change every file, as root")
	}
	return nil
}

func resolveReplica(c *Config, s Settings) error {
	switch mode := s.mode(KeyReplica); mode {
	case "", "off", "false":
		return nil
	case "on", "true":
	default:
		return invalidf("%s: unknown mode %q; want on or off", s.origin(KeyReplica), mode)
	}
	switch {
	case !c.Roles.Has(RoleMDS) || c.Roles.Has(RoleAll):
		return invalidf("%s: role %v cannot join as a replica; say --role=mds, with oss or client if you like", s.origin(KeyReplica), c.Roles)
	case len(c.MGS) == 0:
		return invalidf("%s: a replica joins another mds: say --mgs HOST:PORT; the first mds needs no --replica", s.origin(KeyReplica))
	}
	c.Replica, c.HostMGS = true, true
	return nil
}
