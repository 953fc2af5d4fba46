package simnet

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const serverAddress = "192.0.2.2:1"

// pair is a connection between two hosts.
type pair struct {
	*Network
	client, server *Endpoint
	out, in        net.Conn
}

func withPair(t *testing.T, test func(*testing.T, pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := pair{Network: New(1, time.Millisecond)}
		p.client = p.Endpoint(netip.MustParseAddr("192.0.2.1"))
		p.server = p.Endpoint(netip.MustParseAddrPort(serverAddress).Addr())
		l, err := p.server.Listen(serverAddress)
		if err != nil {
			t.Fatal(err)
		}
		if p.out, err = p.client.Dial(t.Context(), serverAddress); err != nil {
			t.Fatal(err)
		}
		if p.in, err = l.Accept(); err != nil {
			t.Fatal(err)
		}
		for _, word := range []string{"one ", "two ", "three"} {
			if _, err := io.WriteString(p.out, word); err != nil {
				t.Fatal(err)
			}
		}
		test(t, p)
	})
}

func TestWhatThePeerReads(t *testing.T) {
	for _, tc := range []struct {
		name  string
		fault func(pair)
		text  string
		err   error
	}{
		{name: "kill", fault: func(p pair) { p.client.Kill() }, text: "one two three"},
		{name: "power cut", fault: func(p pair) { p.client.CutPower() }},
		{name: "reset", fault: func(p pair) { p.Reset(p.client.host) }, err: syscall.ECONNRESET},
		{name: "cut", fault: func(p pair) { p.Cut(p.client.host, p.server.host) }, err: os.ErrDeadlineExceeded},
		{name: "cut that heals", text: "one two three", fault: func(p pair) {
			p.Cut(p.client.host, p.server.host)
			p.client.Kill()
			time.AfterFunc(time.Minute, func() { p.Heal(p.server.host) })
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withPair(t, func(t *testing.T, p pair) {
				tc.fault(p)
				if err := p.in.SetDeadline(time.Now().Add(time.Hour)); err != nil {
					t.Fatal(err)
				}
				if text, err := io.ReadAll(p.in); string(text) != tc.text || !errors.Is(err, tc.err) {
					t.Errorf("got %q and %v, want %q and %v", text, err, tc.text, tc.err)
				}
			})
		})
	}
}

func TestDialFails(t *testing.T) {
	for want, fault := range map[syscall.Errno]func(pair){
		syscall.ECONNREFUSED: func(p pair) { p.server.Kill() },
		syscall.ENETUNREACH:  func(p pair) { p.client.Kill() },
		syscall.ETIMEDOUT:    func(p pair) { p.Cut(p.server.host, p.client.host) },
	} {
		t.Run(want.Error(), func(t *testing.T) {
			withPair(t, func(t *testing.T, p pair) {
				fault(p)
				if _, err := p.client.Dial(t.Context(), serverAddress); !errors.Is(err, want) {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}
