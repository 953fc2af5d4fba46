package rpc

import (
	"context"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// dial makes a connection to an address that takes it within patience.
func (i *Import) dial(ctx context.Context, addr string, patience time.Duration) (*link, error) {
	reach, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	nc, err := i.o.Transport.Dial(reach, addr)
	if err != nil {
		return nil, err
	}
	l := newLink(nc, SpinnersOf(i.o.Transport))
	limit := leadLimit
	if i.o.Callback != nil {
		limit = servingLimit
	}
	l.role = newRole(l, limit)
	return l, nil
}

// connectRequest is the CONNECT of a client that knows this generation and instance.
func (i *Import) connectRequest(generation, instance uint64) *wirepb.ConnectRequest {
	o := &i.o
	return &wirepb.ConnectRequest{
		Version: wire.Stated(), Fsname: []byte(o.FSName), Target: []byte(o.Target), Uuid: o.UUID[:], Peer: []byte(o.Peer),
		Kind: o.Kind, ReadOnly: o.ReadOnly, Generation: generation, Instance: instance,
		LastCommitted: i.committed.Load(), Features: uint64(o.Features),
	}
}

// greet says CONNECT on a new connection, which it closes if that fails.
func (i *Import) greet(ctx context.Context, l *link, r *wirepb.ConnectRequest) (*wirepb.ConnectReply, error) {
	stop := context.AfterFunc(ctx, func() { l.close(context.Cause(ctx)) })
	defer stop()
	if i.o.PrepareConnect != nil {
		i.o.PrepareConnect(r)
	}
	r.Features |= uint64(wire.FeatureLimits)
	if r.Bulk {
		r.Features |= uint64(wire.FeatureQueueNotice)
	}
	reply, err := i.handshake(ctx, l, r)
	if err == nil && i.o.CheckConnect != nil {
		err = i.o.CheckConnect(reply)
	}
	if err == nil && !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		err = l.err(err)
		l.close(err)
		return nil, err
	}
	l.idle.since = l.heard
	l.instance = reply.Instance
	return reply, nil
}

// handshake sends CONNECT and takes its reply. Nobody else uses the link yet.
func (i *Import) handshake(ctx context.Context, l *link, r *wirepb.ConnectRequest) (*wirepb.ConnectReply, error) {
	if l.tls != nil {
		if err := l.tls.greet(ctx, string(r.Target)); err != nil {
			return nil, err
		}
	}
	var buf []byte
	if err := encodeBody(&buf, r); err != nil {
		return nil, err
	}
	i.table.mu.Lock()
	i.table.seq++
	h := wire.Header{Op: wire.OpConnect, XID: wire.XID(i.table.seq<<indexBits | indexLimit - 1)}
	i.table.mu.Unlock()
	h.BodyLen = uint32(len(buf) - wire.HeaderSize)
	h.Put(buf, buf[wire.HeaderSize:])
	if err := l.send(buf, nil, 0); err != nil {
		return nil, err
	}
	var got wire.Header
	if err := l.header(&got); err != nil {
		return nil, err
	}
	if got.Op != wire.OpConnect || got.XID != h.XID || got.Flags&wire.FlagReply == 0 || got.BulkLen > 0 {
		return nil, errUnasked(&got)
	}
	body, err := l.body(&buf, &got)
	if err != nil {
		return nil, err
	}
	l.frameDone()
	if got.Status == status.WrongTarget {
		i.redirected(body)
	}
	if got.Status != status.OK {
		return nil, errorOf(got.Status, body)
	}
	reply := &wirepb.ConnectReply{}
	if err := reply.UnmarshalVT(body); err != nil {
		return nil, fmt.Errorf("rpc: %w: the reply to CONNECT: %w", status.Protocol, err)
	}
	if reply.Version, err = wire.Agree(reply.Version, r.Version); err != nil {
		return nil, err
	}
	return reply, nil
}

// allowedBy is how many requests of each kind a connection may have in flight.
func (i *Import) allowedBy(reply *wirepb.ConnectReply) int {
	if reply.MaxRpcsInFlight == 0 {
		return i.o.MaxInFlight
	}
	return int(min(reply.MaxRpcsInFlight, MaxInFlightLimit))
}
