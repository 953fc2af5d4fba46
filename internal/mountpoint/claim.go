package mountpoint

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"syscall"
)

// Claim returns the name by which a client of the mount point dir goes at the servers, until it calls release or its process ends.
//
// A server takes a new client for the successor of a disconnected one with the same name, and evicts that one. But a client outlives its mount
// while it writes back, or serves the open files of a lazy unmount. So the name is dir only if no living client of this host has that.
func Claim(fsname, dir string) (name string, release func()) {
	name = dir
	for number := 2; ; number++ {
		// The kernel frees an abstract socket's address with its process. Nothing is ever read from the socket.
		socket, err := net.ListenPacket("unixgram", fmt.Sprintf("@strake-mount-%x", sha256.Sum256([]byte(fsname+":"+name))))
		if err == nil {
			return name, func() { _ = socket.Close() }
		}
		if !errors.Is(err, syscall.EADDRINUSE) { // Without a claim, no name is known to be free but one of its own.
			return fmt.Sprintf("%s #%d", dir, syscall.Getpid()), func() {}
		}
		name = fmt.Sprintf("%s #%d", dir, number)
	}
}
