// Package mounttab reads the kernel's table of mounts (proc_pid_mountinfo(5)), and finds where a mount is aborted.
//
// Words: a dead mount is one of FUSE whose process is gone, so that every call on it fails with ENOTCONN. A trigger is what autofs and
// systemd's automount put where the real mount is to go.
//
// Invariant: only [Entry.Dead] asks a mount anything, so nothing else here waits for one whose servers are away. There are no locks.
package mounttab
