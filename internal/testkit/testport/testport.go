// Package testport reserves TCP ports for tests that must know an address before its server listens.
package testport

import (
	"math/rand/v2"
	"net"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// The ports lie below those that the kernel gives to connections, one of which could otherwise take the port a moment later.
const least, most = 10_000, 32_000

// Reserve returns an address of host that nobody listens on, and that no other test gets while this process lives.
func Reserve(host string) (address string, err error) {
	// A child that is forked meanwhile would keep the port until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for range 50 {
		address = net.JoinHostPort(host, strconv.Itoa(least+rand.IntN(most-least)))
		if err = claim(address); err != nil {
			continue
		}
		// The claim comes first, since this trial would disturb the owner of the port.
		var trial net.Listener
		if trial, err = net.Listen("tcp", address); err == nil {
			return address, trial.Close()
		}
	}
	return "", err
}

// claim binds an abstract socket that is named after the address, and leaves it open.
func claim(address string) error {
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if err = unix.Bind(socket, &unix.SockaddrUnix{Name: "@strake-test-" + address}); err != nil {
		_ = unix.Close(socket)
	}
	return err
}

// Loopback reserves an address of 127.0.0.1, or fails the test.
func Loopback(t testing.TB) string {
	t.Helper()
	address, err := Reserve("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	return address
}
