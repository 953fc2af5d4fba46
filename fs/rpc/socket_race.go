//go:build race

package rpc

import "golang.org/x/sys/unix"

// moveBytes is read(2) or write(2) by the calls that tell the race detector which bytes they touch, and that a read comes after its write.
func moveBytes(call, fd uintptr, b []byte) (int, error) {
	if call == unix.SYS_READ {
		return unix.Read(int(fd), b)
	}
	return unix.Write(int(fd), b)
}
