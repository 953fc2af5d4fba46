package server

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/config"
)

// ports are where a node's targets are reached.
type ports struct {
	config *config.Config
	net    *rpc.Network
	id     string // names this process in the network
	log    *slog.Logger

	// listeners has the pipe, and then the TCP port if there is one. open sets it.
	listeners []net.Listener
}

func (p *ports) pipeAddress() string { return rpc.PipePrefix + p.id }

// open takes the node's place in the process's network, and its TCP port if it has one.
func (p *ports) open() error {
	l, err := p.net.Listen(p.pipeAddress())
	if err != nil {
		return err
	}
	p.listeners = append(p.listeners, l)
	addr := p.config.Listen
	if addr == "" {
		return nil
	}
	l, err = p.net.Listen(addr)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("listen on %s: the port is in use: stop what uses it, or choose another with --listen", addr)
	case err != nil:
		return fmt.Errorf("listen on %s: %w: check --listen", addr, err)
	}
	p.listeners = append(p.listeners, l)
	p.log.Info("listening", "address", l.Addr().String())
	return nil
}

// addresses are where this node's targets are reached: inside the process first.
func (p *ports) addresses() [][]byte {
	out := [][]byte{[]byte(p.pipeAddress())}
	for _, l := range p.listeners[1:] {
		host, port, err := net.SplitHostPort(l.Addr().String())
		if err != nil {
			continue
		}
		if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
			for _, h := range p.hosts() {
				out = append(out, []byte(net.JoinHostPort(h, port)))
			}
			continue
		}
		out = append(out, []byte(net.JoinHostPort(host, port)))
	}
	return out
}

// Addresses returns each HOST:PORT at which other processes reach this node. For a client it returns the IP address that faces the MGS,
// and for a node that uses no network nothing.
func (n *Node) Addresses() (out []string) {
	if len(n.ports.listeners) > 1 {
		for _, a := range n.ports.addresses()[1:] {
			out = append(out, string(a))
		}
	} else if len(n.o.Config.MGS) > 0 {
		out = n.ports.hosts()[:1]
	}
	return out
}

// hosts are the addresses of this machine that others can use: the one that faces the MGS first, then every other global
// one; loopback only if there is nothing else.
func (p *ports) hosts() []string {
	var out []string
	add := func(ip net.IP) {
		if s := ip.String(); !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	for _, m := range p.config.MGS {
		// A UDP socket finds the route and sends nothing.
		c, err := net.Dial("udp", m)
		if err != nil {
			continue
		}
		if a, ok := c.LocalAddr().(*net.UDPAddr); ok {
			add(a.IP)
		}
		_ = c.Close()
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		p.log.Warn("this machine's addresses are not known", "err", err)
	}
	for _, a := range all {
		if own, ok := a.(*net.IPNet); ok && own.IP.IsGlobalUnicast() {
			add(own.IP)
		}
	}
	if len(out) == 0 {
		out = append(out, "127.0.0.1")
	}
	return out[:min(len(out), 8)]
}

// reachableAddresses returns a target's addresses without the pipes of other processes.
func reachableAddresses(network *rpc.Network, t *wirepb.Target) (addresses []string) {
	for _, b := range t.Addresses {
		if a := string(b); rpc.Reaches(network, a) {
			addresses = append(addresses, a)
		}
	}
	return addresses
}

// place is where a target is, for people: its TCP address, or "in-process".
func place(addresses [][]byte) string {
	for _, b := range addresses {
		if a := string(b); !strings.HasPrefix(a, "pipe:") {
			return a
		}
	}
	return "in-process"
}
