package param

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin/audit"
	"github.com/strakefs/strake/internal/admin/command"
)

// Bounds of a conversation.
const (
	requestMax = 64 << 10
	idleTime   = 10 * time.Second
	// permanentTime bounds the wait for the disk of the MGS.
	permanentTime = 8 * time.Second
)

// talk is one peer's conversation.
type talk struct {
	s     *Server
	c     *net.UnixConn
	in    *bufio.Reader
	out   *bufio.Writer
	enc   *json.Encoder
	trail audit.Trail
	// inner is the other end of the tunnel that the conversation has become.
	inner net.Conn
}

func newTalk(s *Server, c *net.UnixConn) *talk {
	t := &talk{s: s, c: c, in: bufio.NewReaderSize(c, requestMax)}
	t.out = bufio.NewWriter(timedWriter{c})
	t.enc = json.NewEncoder(t.out)
	t.enc.SetEscapeHTML(false)
	return t
}

// timedWriter gives each piece its time: a peer that takes nothing is cut off, one that takes slowly is not.
type timedWriter struct{ c *net.UnixConn }

func (w timedWriter) Write(b []byte) (int, error) {
	if err := w.c.SetWriteDeadline(time.Now().Add(idleTime)); err != nil {
		return 0, err
	}
	return w.c.Write(b)
}

// run talks until the peer leaves, breaks the protocol, is idle for too long or has got a tunnel.
func (t *talk) run() {
	peer, err := peerOf(t.c)
	if err != nil || !mayTalk(peer.Uid, os.Geteuid()) {
		t.s.o.Log.Warn("parameter socket: peer refused", "uid", peer.Uid, "err", err)
		_ = t.end(status.Access, fmt.Errorf("only root and uid %d may talk to this process", os.Geteuid()), 0)
		return
	}
	t.trail = audit.Trail{Registry: t.s.o.Registry, By: audit.LocalUser(peer.Uid, peer.Pid)}
	hello := greeting{
		Strake: protocolVersion, Role: t.s.o.Role, PID: t.s.o.PID, FSName: t.s.o.FSName, Version: t.s.o.Version,
		MGS: command.Permanent.IsOffered(t.s.o.Commands), Mounts: t.s.o.Mounts, Data: t.s.o.Data,
	}
	if hello.PID != os.Getpid() {
		hello.Worker = os.Getpid()
	}
	if t.s.o.Group != nil {
		hello.Group = t.s.o.Group.Status()
	}
	err = t.send(hello)
	for err == nil && t.inner == nil {
		if err = t.out.Flush(); err == nil {
			err = t.one()
		}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		t.s.o.Log.Debug("parameter socket: peer cut off", "err", err)
	}
}

// one serves one request. An error ends the conversation.
func (t *talk) one() error {
	if err := t.c.SetReadDeadline(time.Now().Add(idleTime)); err != nil {
		return err
	}
	line, err := t.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return t.broken(fmt.Errorf("a request of more than %d bytes", requestMax))
	}
	if err != nil {
		return err
	}
	var q request
	if err := json.Unmarshal(line, &q); err != nil {
		return t.broken(fmt.Errorf("no request: %w", err))
	}
	if q.V != protocolVersion {
		return t.broken(fmt.Errorf("version %d of the protocol, this process speaks %d: take lctl and strake from one build", q.V, protocolVersion))
	}
	switch q.Op {
	case opList, opGet, opSet:
		return t.parameters(&q)
	case opGroup:
		return t.changeGroup(&q)
	case opPermanent:
		return t.permanent(&q)
	case opPool:
		return t.pool(&q)
	case opTunnel:
		return t.tunnel()
	}
	if t.isCommand(q.Op) {
		return t.command(&q)
	}
	return t.broken(fmt.Errorf("unknown operation %q", q.Op[:min(len(q.Op), 64)]))
}

// broken tells the peer why the conversation ends.
func (t *talk) broken(why error) error {
	return errors.Join(why, t.end(status.Protocol, why, 0))
}

func (t *talk) send(v any) error { return t.enc.Encode(v) }

// end closes an answer.
func (t *talk) end(kind status.Kind, err error, nodes int) error {
	a := answer{End: true, Nodes: nodes}
	if err != nil {
		a.Code, a.Error = uint32(kind), err.Error()
	}
	return errors.Join(t.send(a), t.out.Flush())
}

// parameters serves a list, get or set. If the leader cannot be asked, the error follows this process's own lines.
func (t *talk) parameters(q *request) error {
	q.Recursive = q.Recursive && q.Op != opSet
	nodes, err := t.s.o.Registry.List(q.Pattern, q.Recursive)
	if err != nil {
		return t.end(status.Invalid, err, 0)
	}
	nodes, relayed, failed := t.inScope(q, nodes)
	count := 0
	var set []string
	reply := func(a answer) {
		if count++; q.Op == opSet && a.Error == "" {
			set = append(set, a.Name)
		}
		err = cmp.Or(err, t.send(a))
	}
	for i := 0; i < len(nodes) && err == nil; i++ {
		if a, ok := q.apply(&nodes[i], t.s.o.Log); ok {
			reply(a)
		}
	}
	for _, a := range relayed {
		reply(a)
	}
	t.trail.Set(q.Pattern, set, q.Value) // Also if the peer has gone.
	if err != nil {
		return err
	}
	return t.end(status.Of(failed), failed, count)
}

// apply carries out a list, get or set on one node. It returns false if the reply has no line for it.
func (q *request) apply(n *stats.Node, log *slog.Logger) (answer, bool) {
	a := answer{Name: n.Path, Writable: n.Writable}
	if q.Op != opSet {
		if a.Folder = n.Folder; q.Op == opGet {
			if text, ok := n.Text(); ok {
				a.Text = &text
			}
		}
		return a, true
	}
	if !n.Shows() {
		return a, false
	}
	switch text, err := n.Do(q.Value); {
	case errors.Is(err, stats.ErrReadOnly):
		a.Code, a.Error = uint32(status.Access), reason(err)
	case err != nil:
		a.Code, a.Error = uint32(status.Invalid), reason(err)
	default:
		if text != "" {
			a.Text = &text
		}
		log.Info("parameter set", "name", n.Path, "value", q.Value)
	}
	return a, true
}

// reason is what a setter said, without the path in front: the peer knows it.
func reason(err error) string {
	if inner := errors.Unwrap(err); inner != nil {
		err = inner
	}
	return err.Error()
}

// pool changes a pool; a line for each OST has its error.
func (t *talk) pool(q *request) error {
	ctx, cancel := context.WithTimeout(t.s.ctx, permanentTime)
	defer cancel()
	each, err := command.Pool.Do(ctx, t.s.o.Commands, t.user(), command.PoolChange{Verb: q.Value, Name: q.Pattern, OSTs: q.OSTs})
	if err != nil {
		return t.end(status.Of(err), err, 0)
	}
	t.s.o.Log.Info("pool changed", "pool", q.Pattern, "verb", q.Value, "osts", q.OSTs)
	for i, err := range each.Errors() {
		a := answer{Name: strconv.FormatUint(uint64(q.OSTs[i]), 10)}
		if err != nil {
			a.Code, a.Error = uint32(status.Of(err)), err.Error()
		}
		if err := t.send(a); err != nil {
			return err
		}
	}
	return t.end(0, nil, len(each))
}

func (t *talk) permanent(q *request) error {
	ctx, cancel := context.WithTimeout(t.s.ctx, permanentTime)
	defer cancel()
	name := strings.ReplaceAll(q.Pattern, "/", ".")
	if _, err := command.Permanent.Do(ctx, t.s.o.Commands, t.user(), stats.Setting{Pattern: name, Value: q.Value}); err != nil {
		return t.end(status.Of(err), err, 0)
	}
	t.s.o.Log.Info("permanent parameter set", "name", name, "value", q.Value)
	return t.end(0, nil, 1)
}
