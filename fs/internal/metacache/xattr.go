package metacache

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
)

// Bounds of the extended attributes that are cached of one inode. The kernel asks for a few names again and again, above
// all for security.capability.
const (
	xattrsMax     = 8
	xattrValueMax = 1024
)

// Xattr returns a cached extended attribute, or nil for a name that is known to be absent. The caller must not change it.
func (c *Cache) Xattr(f fid.FID, name string) (value []byte, cached bool) {
	n := c.inodes.find(f)
	if n == nil {
		return nil, false
	}
	pin, ok := c.mdts.Pin(f, ldlm.Xattr)
	if !ok {
		return nil, false
	}
	defer pin.Unpin()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.hasLocked(ldlm.Xattr) {
		return nil, false
	}
	lacksACL := name == attr.XattrACLAccess && !n.attr.HasACL
	if n.hasLocked(attrBits) && (n.attr.NoXattr || lacksACL) {
		cached = true
	} else {
		value, cached = n.xattrs[name]
	}
	if cached {
		n.allowACLLocked(name)
	}
	return value, cached
}

// HasNoXattrs reports whether an inode is known to have no extended attribute.
func (c *Cache) HasNoXattrs(f fid.FID) bool {
	n := c.inodes.find(f)
	if n == nil {
		return false
	}
	pin, ok := c.mdts.Pin(f, ldlm.Xattr)
	if !ok {
		return false
	}
	defer pin.Unpin()
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hasLocked(ldlm.Xattr|attrBits) && n.attr.NoXattr
}

// BeginXattr comes before a request for an extended attribute.
func (c *Cache) BeginXattr(f fid.FID) Request {
	var r Request
	c.inodes.snapshot(f, &r)
	r.at = c.changes.now()
	return r
}

// KeepXattr caches a copy of the reply to such a request, and reports whether it could.
func (c *Cache) KeepXattr(r *Request, name string, value []byte, exists bool) bool {
	n := r.inode
	if n == nil || len(value) > xattrValueMax {
		return false
	}
	needed := ldlm.Xattr
	if isACL(name) {
		needed |= ldlm.Perm // chmod changes it too.
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.epoch != r.epoch || !n.hasLocked(ldlm.Xattr) || n.held&needed != needed || c.changes.since(n.fid.Ino(), r.at) {
		return false
	}
	if n.xattrs == nil || len(n.xattrs) >= xattrsMax {
		n.xattrs = make(map[string][]byte)
	}
	n.xattrs[name] = nil
	if exists {
		n.xattrs[name] = append([]byte{}, value...)
	}
	n.allowACLLocked(name)
	return true
}

// allowACLLocked notes that the kernel caches an extended attribute, or its absence, if that is an ACL.
func (n *inode) allowACLLocked(name string) {
	if isACL(name) {
		n.inKernel |= kernelAttr
		n.allowedAt = time.Now()
	}
}

func isACL(name string) bool { return name == attr.XattrACLAccess || name == attr.XattrACLDefault }
