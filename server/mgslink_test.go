package server_test

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"github.com/strakefs/strake/server/config"
)

// relayUntil passes one connection on to an address. When the client sends a marker, it calls reached and hangs up.
func relayUntil(l net.Listener, address, marker string, reached func()) {
	in, err := l.Accept()
	l.Close()
	if err != nil {
		return
	}
	defer in.Close()
	out, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer out.Close()
	go io.Copy(in, out)
	for b := make([]byte, 64<<10); err == nil; {
		var n int
		n, err = in.Read(b)
		if bytes.Contains(b[:n], []byte(marker)) {
			reached()
			return
		}
		out.Write(b[:n])
	}
}

func TestKnownOSTStartsIfTheMGSGoesDuringItsRegistration(t *testing.T) {
	const domain = "only-in-a-registration"
	base, address := t.TempDir(), freePort(t)
	_, stopMDS := start(t, options(config.Config{HostMGS: true, Listen: address, Targets: targets(base, config.MDT)}))
	oss := config.Config{MGS: []string{address}, Listen: freePort(t), Targets: targets(base, config.OST), FailureDomain: domain}
	_, stop := start(t, options(oss))
	stop()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	gone := make(chan struct{})
	go relayUntil(l, address, domain, func() {
		stopMDS()
		close(gone)
	})
	oss.MGS, oss.MGSTimeout = []string{l.Addr().String()}, 5*time.Second
	start(t, options(oss))
	select {
	case <-gone:
	case <-time.After(20 * time.Second):
		t.Fatal("no registration has passed the relay")
	}
}
