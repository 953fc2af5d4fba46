package mountpoint

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"
)

// Claim returns the name by which a client of the mount point dir goes at the servers, until it calls release or its process ends.
//
// A server takes a new client for the successor of a disconnected one with the same name, and evicts that one. But a client outlives its mount
// while it writes back, or serves the open files of a lazy unmount. So the name is dir only if no living client of this host has that.
func Claim(fsname, dir string) (name string, release func()) {
	name = dir
	for number := 2; ; number++ {
		socket, err := claim(fsname, name, number == 2)
		if err == nil {
			return name, func() { _ = socket.Close() }
		}
		if !errors.Is(err, syscall.EADDRINUSE) { // Without a claim, no name is known to be free but one of its own.
			return fmt.Sprintf("%s #%d", dir, syscall.Getpid()), func() {}
		}
		name = fmt.Sprintf("%s #%d", dir, number)
	}
}

// exitTime is how long a claim is waited for. A killed client's worker ends a moment after the process that its killer has waited for.
const exitTime = 500 * time.Millisecond

// claim binds the socket that stands for a name. The kernel frees an abstract socket's address with its process. Nothing is ever read from it.
func claim(fsname, name string, waits bool) (net.PacketConn, error) {
	address := fmt.Sprintf("@strake-mount-%x", sha256.Sum256([]byte(fsname+":"+name)))
	for began := time.Now(); ; time.Sleep(exitTime / 50) {
		socket, err := net.ListenPacket("unixgram", address)
		if !waits || !errors.Is(err, syscall.EADDRINUSE) || time.Since(began) > exitTime {
			return socket, err
		}
	}
}

// Reclaim is Claim for the successor of a client with this name. A dead predecessor that cannot exit yet keeps the claim.
func Reclaim(fsname, name string) (release func()) {
	socket, err := claim(fsname, name, false)
	if err != nil {
		return func() {}
	}
	return func() { _ = socket.Close() }
}
