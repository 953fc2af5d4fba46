package config

import (
	"strconv"
	"strings"
)

const (
	// maxCopies is layout.MaxMirrors, which this package may not import.
	maxCopies = 3
	// maxDomainBytes is the length of the longest host name.
	maxDomainBytes = 64
)

func resolveMirrors(c *Config, s Settings) (err error) {
	if name, ok := s.one(KeyFailureDomain); ok {
		if name == "" || len(name) > maxDomainBytes || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return invalidf("%s: failure domain %q; want 1 to %d ASCII characters without spaces, such as rack2",
				s.origin(KeyFailureDomain), name, maxDomainBytes)
		}
		c.FailureDomain = name
		if !c.Roles.Has(RoleOSS) {
			c.Notes = append(c.Notes, s.origin(KeyFailureDomain)+" has no effect without the role oss")
		}
	}
	if text, ok := s.one(KeyCopies); ok {
		if c.Copies, err = strconv.Atoi(text); err != nil || c.Copies < 1 || c.Copies > maxCopies {
			return invalidf("%s: %q copies; want 1 to %d", s.origin(KeyCopies), text, maxCopies)
		}
		if !c.Roles.Has(RoleMDS) {
			c.Notes = append(c.Notes, s.origin(KeyCopies)+" has no effect here: give it to the first mds")
		}
	}
	return nil
}
