package boltdev

import "golang.org/x/sys/unix"

// noteAttribute is the extended attribute that holds an object's note. A short one fits into an inode of ext4 or XFS.
const noteAttribute = "user.strake"

// Note implements store.Annotated.
func (h *handle) Note(b []byte) (n int) {
	if h.use() != nil || retry(func() (err error) { n, err = unix.Fgetxattr(h.f.fd, noteAttribute, b); return err }) != nil {
		return 0
	}
	return n
}

// SetNote implements store.Annotated.
func (h *handle) SetNote(b []byte) {
	if h.use() == nil {
		// The disk may be full, or have no extended attributes.
		_ = retry(func() error { return unix.Fsetxattr(h.f.fd, noteAttribute, b, 0) })
	}
}

// RemoveNote implements store.Annotated.
func (h *handle) RemoveNote() error {
	if err := h.use(); err != nil {
		return err
	}
	switch err := retry(func() error { return unix.Fremovexattr(h.f.fd, noteAttribute) }); err {
	case nil: // fdatasync(2) would leave the attribute out.
		return h.o.sync(&h.f.syncMu, h.f.id, func() error { return retry(func() error { return unix.Fsync(h.f.fd) }) })
	case unix.ENODATA, unix.EOPNOTSUPP:
		return nil
	default:
		_, unread := unix.Fgetxattr(h.f.fd, noteAttribute, nil)
		refusesBoth := unread == err && err != unix.EIO
		if unread == unix.ENODATA || refusesBoth {
			return nil // The host does not allow extended attributes.
		}
		return h.wrap("remove the note of", err)
	}
}
