package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// deployment is strake as one MDS, two OSS and some clients, all processes that speak TCP, or TLS, over loopback.
type deployment struct {
	binary      string // empty: this program
	clients     int
	flags       []string // of the servers; clients get faultInjection too
	clientFlags []string
}

// startProcesses starts a deployment of this program. flags are further ones of the servers.
func startProcesses(ctx context.Context, base string, clients int, flags ...string) (*system, error) {
	return deployment{clients: clients, flags: flags}.start(ctx, base)
}

// start returns when all clients have mounted. A system that it returns with an error has to be closed too.
func (d deployment) start(ctx context.Context, base string) (s *system, err error) {
	if d.binary == "" {
		if d.binary, err = os.Executable(); err != nil {
			return nil, fmt.Errorf("bench: %w", err)
		}
	}
	if s, err = newSystem(processes, base, d.clients); err != nil {
		return nil, err
	}
	join, err := d.startServers(ctx, s)
	if err != nil {
		return s, err
	}
	if slices.Contains(d.flags, faultInjection) {
		join = append(join, faultInjection)
	}
	client := func(i int) error {
		args := slices.Concat([]string{d.binary, "--role=client", "--mount", s.mnts[i]}, join, d.clientFlags)
		if err := s.start(fmt.Sprintf("client%d", i), nil, args...); err != nil {
			return err
		}
		return s.awaitMount(ctx, s.mnts[i])
	}
	for i := range d.clients {
		if err := client(i); err != nil {
			return s, err
		}
	}
	if d.clients == 1 {
		s.attach = func() error { return client(0) }
	}
	return s, nil
}

// startServers returns the flags with which a client joins.
func (d deployment) startServers(ctx context.Context, s *system) (join []string, err error) {
	ports, err := freePorts(6)
	if err != nil {
		return nil, err
	}
	data := func(target string) string { return filepath.Join(s.base, target) }
	server := func(name string, args ...string) error {
		return s.start(name, nil, slices.Concat([]string{d.binary}, join, d.flags, args)...)
	}
	if !overTLS(ctx) {
		join = []string{"--insecure"}
	}
	if err := server("mds", "--role=mds", "--data", data("mdt0"), "--listen", ports[0], "--http", ports[3]); err != nil {
		return nil, err
	}
	if err := await(ctx, "the MGS at "+ports[0], s.list, func() bool { return listening(ports[0]) }); err != nil {
		return nil, err
	}
	if overTLS(ctx) {
		if join, err = joinFlags(ctx, d.binary, data("mdt0"), data("certs")); err != nil {
			return nil, err
		}
	}
	join = append(join, "--mgs", ports[0])
	for i := range 2 {
		name := fmt.Sprintf("oss%d", i)
		if err := server(name, "--role=oss", "--data", data(fmt.Sprintf("ost%d", i)), "--listen", ports[1+i], "--http", ports[4+i]); err != nil {
			return nil, err
		}
		p := s.list[len(s.list)-1]
		if err := await(ctx, name+" to register", s.list, func() bool { return logged(p, ": registered") }); err != nil {
			return nil, err
		}
	}
	return join, nil
}
