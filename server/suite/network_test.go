package suite

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"
)

// network is one bridge of the host, or several, with namespaces behind them: one for each server, and more for clients that are to be
// cut off. Other clients are the host's.
type network struct {
	name  string   // of the first bridge; namespaces are name-0, name-1, …
	nets  []string // the first three numbers of the addresses, of each bridge
	count int
}

// newNetwork makes namespaces with the addresses .1, .2, … of networks that nobody else has; the host has .254.
func newNetwork(count, bridges int) (n *network, err error) {
	if _, err := exec.LookPath("nsenter"); err != nil {
		return nil, fmt.Errorf("network namespaces: %w", err)
	}
	for range 20 {
		a, b := 200+rand.IntN(50), rand.IntN(256)
		n = &network{name: fmt.Sprintf("strk%d%03d", a, b), count: count}
		for k := range bridges {
			n.nets = append(n.nets, fmt.Sprintf("10.%d.%d", a-100*k, b))
		}
		if err = n.make(); err == nil {
			return n, nil
		}
		n.remove()
	}
	return nil, err
}

func (n *network) make() error {
	for k, net := range n.nets {
		if err := ip("link", "add", n.bridge(k), "type", "bridge"); err != nil {
			return err
		}
		if err := errors.Join(ip("addr", "add", net+".254/24", "dev", n.bridge(k)), ip("link", "set", n.bridge(k), "up")); err != nil {
			return err
		}
	}
	var err error
	for i := range n.count {
		space := n.space(i)
		err = errors.Join(err, ip("netns", "add", space), ip("-n", space, "link", "set", "lo", "up"))
		for k, net := range n.nets {
			eth := fmt.Sprintf("eth%d", k)
			err = errors.Join(err, ip("link", "add", n.port(k, i), "type", "veth", "peer", "name", eth, "netns", space),
				ip("link", "set", n.port(k, i), "master", n.bridge(k), "up"),
				ip("-n", space, "addr", "add", fmt.Sprintf("%s.%d/24", net, i+1), "dev", eth), ip("-n", space, "link", "set", eth, "up"))
		}
	}
	return err
}

func ip(args ...string) error {
	if out, err := launchedOutput(append([]string{"ip"}, args...)...); err != nil {
		return fmt.Errorf("ip %v: %w: %s", args, err, out)
	}
	return nil
}

func (n *network) bridge(k int) string  { return n.name + []string{"", "b"}[k] }
func (n *network) space(i int) string   { return fmt.Sprintf("%s-%d", n.name, i) }
func (n *network) port(k, i int) string { return fmt.Sprintf("%s%c%d", n.name, 'p'+k, i) }

// hosts are the addresses of three servers: where they listen.
func (n *network) hosts() (list [3]string) {
	for i := range list {
		if list[i] = fmt.Sprintf("%s.%d", n.nets[0], i+1); len(n.nets) > 1 {
			list[i] = "0.0.0.0" // on every network
		}
	}
	return list
}

// mgs are the addresses of the first server.
func (n *network) mgs() string {
	var list []string
	for _, net := range n.nets {
		list = append(list, net+".1:9880")
	}
	return strings.Join(list, ",")
}

// enter is the command that runs the words behind it in the i-th namespace, in the same process.
func (n *network) enter(i int) []string {
	return []string{"nsenter", "--net=/run/netns/" + n.space(i), "--"}
}

// connect plugs the i-th namespace in, or pulls its plugs: what is on its way then is lost, and nobody is told.
func (n *network) connect(i int, on bool) (err error) {
	for k := range n.nets {
		err = errors.Join(err, n.plug(k, i, on))
	}
	return err
}

// plug is connect for one of the networks.
func (n *network) plug(k, i int, on bool) error {
	state := "down"
	if on {
		state = "up"
	}
	return ip("link", "set", n.port(k, i), state)
}

func (n *network) remove() {
	for i := range n.count {
		for k := range n.nets {
			_ = ip("link", "del", n.port(k, i))
		}
		_ = ip("netns", "del", n.space(i))
	}
	for k := range n.nets {
		_ = ip("link", "del", n.bridge(k))
	}
}

// cutOff pulls the plugs of a server, or of a client that has a namespace, and returns what plugs it in again.
func (c *cluster) cutOff(t testing.TB, name string) (connect func() error) {
	t.Helper()
	for i, n := range c.nodes {
		if n.name == name {
			must(t, c.net.connect(i, false))
			return func() error { return c.net.connect(i, true) }
		}
	}
	t.Fatalf("no node %s", name)
	return nil
}
