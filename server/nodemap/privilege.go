package nodemap

import "github.com/strakefs/strake/fs/attr"

// AcceptsChecks reports whether a permission check by the clients' kernels counts. It does where their root is root, so that they gain nothing by
// a false claim, and where their kernels see the true owners of files.
func (p *Policy) AcceptsChecks() bool { return !p.Squashes() && !p.Maps(UID) && !p.Maps(GID) }

// HasGroup reports whether the clients may name a group of the file system as one of a caller's. It implements attr.GroupSet.
func (p *Policy) HasGroup(gid uint32) bool {
	shown, known := p.ToClient(GID, gid)
	back, allowed := p.Caller(GID, shown)
	return known && allowed && back == gid
}

// limit takes from a caller, whose ids are mapped already, what the clients may not claim. known is false for a squashed user, and root says that
// the caller is user 0 on its client.
//
// Invariant: the caller can do nothing afterwards that its client could not do by naming other ids.
func (p *Policy) limit(c *attr.Cred, known, root bool) {
	if !known || p.Squashes() {
		c.SetCaps(^attr.Caps(0), false)
	}
	if p.AcceptsChecks() {
		return
	}
	// The kernel permits root everything, so its check says nothing about root's groups.
	if known && !root && c.Claims.Has(attr.ClaimChecked|attr.ClaimGroupsUnknown) {
		c.Claims &^= attr.ClaimChecked
		c.Possible = p
		return
	}
	c.Uncheck()
}
