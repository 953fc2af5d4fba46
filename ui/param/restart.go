package param

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/strakefs/strake/fs/status"
)

// This file is the socket on which a client's supervisor takes `strake client restart`. It lies beside the parameter socket, which ends with each
// worker, and has the same rules. The supervisor sends a Supervisor, the peer may send a restartRequest, and a restartReply follows.

const restartSuffix = ".restart"

// Supervisor is the started process of a client.
type Supervisor struct {
	PID int `json:"pid"`
	// Devices are the "major:minor" of its mounts.
	Devices []string `json:"devices"`

	path string
}

// Restarted is the result of a restart.
type Restarted struct {
	// From and To are versions.
	From string `json:"from"`
	To   string `json:"to"`
	// Pause is how long applications have waited.
	Pause time.Duration `json:"pause_ns"`
}

type restartRequest struct {
	// Binary is bytes, since a path need not be UTF-8.
	Binary []byte `json:"binary"`
}

type restartReply struct {
	Restarted
	Error string `json:"error,omitempty"`
}

// Restarts is this process's socket.
type Restarts struct {
	l    *net.UnixListener
	path string
}

// ListenForRestarts makes the socket. It comes before the mounts, so that whoever sees one of them finds the socket, and waits there for Serve.
func ListenForRestarts() (*Restarts, error) {
	var errs []error
	for _, dir := range Folders() {
		l, path, err := listen(dir, fmt.Sprintf("client-%d", os.Getpid()), restartSuffix, os.Getpid())
		if err == nil {
			return &Restarts{l, path}, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// Serve returns after Close. restart gets an absolute path or "", and a context for the wait until it begins.
func (r *Restarts) Serve(devices []string, restart func(ctx context.Context, binary string) (Restarted, error)) {
	r.ServeWhileMounted(func() []string { return devices }, restart)
}

// ServeWhileMounted is Serve for mounts that may end one by one.
func (r *Restarts) ServeWhileMounted(devices func() []string, restart func(ctx context.Context, binary string) (Restarted, error)) {
	for {
		c, err := r.l.AcceptUnix()
		if err != nil {
			return
		}
		go serveRestart(c, Supervisor{PID: os.Getpid(), Devices: devices()}, restart)
	}
}

// Close removes the socket.
func (r *Restarts) Close() error { return errors.Join(remove(r.path), r.l.Close()) }

func serveRestart(c *net.UnixConn, hello Supervisor, restart func(context.Context, string) (Restarted, error)) {
	defer c.Close()
	if peer, err := peerOf(c); err != nil || !mayTalk(peer.Uid, os.Geteuid()) {
		return
	}
	var q restartRequest
	out := json.NewEncoder(c)
	_ = c.SetDeadline(time.Now().Add(idleTime))
	if out.Encode(hello) != nil || json.NewDecoder(io.LimitReader(c, requestMax)).Decode(&q) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var reply restartReply
	var err error
	if reply.Restarted, err = restart(ctx, string(q.Binary)); err != nil {
		reply.Error = err.Error()
	}
	_ = c.SetDeadline(time.Now().Add(idleTime))
	_ = out.Encode(reply) // The peer may have gone.
}

// Supervisors lists those of this host that this user may talk to, and that reply.
func Supervisors() (list []Supervisor) {
	for _, path := range socketsOf(Folders(), restartSuffix) {
		s := Supervisor{path: path}
		if c, _, err := s.greet(); err == nil {
			_ = c.Close()
			list = append(list, s)
		}
	}
	return list
}

func (s *Supervisor) greet() (net.Conn, *json.Decoder, error) {
	c, err := net.DialTimeout("unix", s.path, greetTime)
	if err != nil {
		return nil, nil, err
	}
	in := json.NewDecoder(c)
	if err := errors.Join(c.SetDeadline(time.Now().Add(greetTime)), in.Decode(s), c.SetDeadline(time.Time{})); err != nil {
		return nil, nil, errors.Join(silent(err), c.Close())
	}
	return c, in, nil
}

// Restart replaces the supervisor's worker by one of a program, which is an absolute path or "" for the one that it has started last.
// It waits until applications go on.
func (s *Supervisor) Restart(binary string) (Restarted, error) {
	c, in, err := s.greet()
	if err != nil {
		return Restarted{}, err
	}
	defer c.Close()
	var reply restartReply
	if err := json.NewEncoder(c).Encode(restartRequest{Binary: []byte(binary)}); err != nil {
		return Restarted{}, err
	}
	if in.Decode(&reply) != nil {
		return Restarted{}, status.Errorf(status.NotConnected, "the client has ended: see its log")
	}
	if reply.Error != "" {
		return Restarted{}, errors.New(reply.Error)
	}
	return reply.Restarted, nil
}
