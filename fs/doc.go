// Package fs mounts a strake file system: it connects a session (internal/client/session), and puts the kernel's side (fs/fusefs) in front of it.
//
// A stop ends the kernel's side first, so that no new request comes while the session writes back and disconnects.
package fs
