// Package fusermount mounts and unmounts FUSE file systems for an ordinary user, through libfuse's set-user-ID program fusermount3.
//
// The package has no state and no locks.
package fusermount
