package param

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin/command"
)

// Tunnel connects to the MGS and the targets inside the process of a socket, which need not listen on any port. address is
// what the file system's configuration calls that place. The caller speaks first, and closes the connection.
func Tunnel(ctx context.Context, path string) (c net.Conn, address string, err error) {
	p, err := Dial(ctx, path)
	if err != nil {
		return nil, "", err
	}
	nodes, err := p.ask(request{Op: opTunnel})
	if err == nil && len(nodes) != 1 {
		err = status.Errorf(status.Protocol, "%s: a tunnel with %d addresses", path, len(nodes))
	}
	if err == nil {
		err = p.c.SetDeadline(time.Time{})
	}
	if err != nil {
		return nil, "", errors.Join(err, p.Close())
	}
	return p.c, nodes[0].Name, nil
}

// tunnel answers the request for one.
func (t *talk) tunnel() error {
	if t.s.o.Tunnel == nil {
		return t.end(status.WrongTarget, command.ErrNoMGS, 0)
	}
	inner, err := t.s.o.Tunnel(t.s.ctx)
	if err != nil {
		return t.end(status.Of(err), err, 0)
	}
	if err := errors.Join(t.send(answer{Name: inner.RemoteAddr().String()}), t.end(0, nil, 1), t.c.SetDeadline(time.Time{})); err != nil {
		return errors.Join(err, inner.Close())
	}
	t.inner = inner
	return nil
}

// carry copies both ways until one side ends. The other side learns of that, and of any error, by the end of its connection.
func (t *talk) carry() {
	pass := func(to io.Writer, from io.Reader) {
		_, _ = io.Copy(to, from)
		_, _ = t.c.Close(), t.inner.Close()
	}
	var wg sync.WaitGroup
	wg.Go(func() { pass(t.c, t.inner) })
	pass(t.inner, t.in)
	wg.Wait()
}
