package ost

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/target"
)

// permits is what the OST counts of capabilities.
type permits struct {
	target  string
	refused *stats.Refusals
	expired *stats.Counter
}

func (p *permits) init(o Options) {
	base := "obdfilter." + o.Name
	*p = permits{
		target:  o.Name,
		refused: stats.NewRefusals(o.Stats, o.Log, base+".refused_capabilities", "Requests without a capability, or with one that is forged or for something else."),
		expired: new(stats.Counter),
	}
	if o.Stats != nil {
		p.expired = o.Stats.Counter(base+".expired_capabilities", "Requests that were sent back for a newer capability.")
	}
}

// shown is a capability that a request brings, and what for. lock is the sender's that the request names, 0 for none.
type shown struct {
	bytes []byte
	id    fid.ObjectID
	mode  permit.Mode
	lock  uint64
	// back says that it comes with a lock that is handed back in a recovery.
	back bool
}

// check decides whether a request may use an object. The capability returned has no Mode where none is needed.
//
// An old one is good for what must not wait for the MDT: a replay, and whatever is done under a lock that allows writing. Dirty data lies under
// such locks alone, and none is granted for an old capability. A read lock is, so one that is called back is good for writing back only,
// and not for long. One of a retired key is good for nothing.
func (o *OST) check(x *target.Export, c *rpc.Call, s shown) (permit.Capability, error) {
	who, g := x.Member(), o.o.Guard
	needed := who.Policy() != nil
	again := replayOf(c) != 0 || s.back
	if again {
		needed = who.Certified() // Another may have come under a nodemap after it wrote.
	}
	if who == nil || !needed && len(s.bytes) == 0 {
		return permit.Capability{}, nil
	}
	keys := g.Keys()
	k, retired, genuine := keys.Open(s.bytes, &who.Holder)
	fits := genuine && k.Object == permit.Object{OST: o.o.Index, ID: s.id} && k.Mode&s.mode != 0
	switch {
	case fits && !retired && (again || !k.Old(g.NowNsec(), g.Table().Serial)):
		return k, nil
	case !needed:
		return permit.Capability{}, nil
	case keys == nil || retired:
		return k, status.KeyExpired
	case len(s.bytes) == 0:
		return k, o.permits.refuse(x, c, status.KeyExpired, "no capability")
	case !genuine:
		return k, o.permits.refuse(x, c, status.Access, "a capability that is forged, or another client's")
	case !fits:
		return k, o.permits.refuse(x, c, status.Access, "a capability for another object or mode")
	}
	if p := peerOf(x); s.lock != 0 && p.locks != nil {
		l, ok := o.locks.Namespace().Lock(p.locks.ID(), ldlm.Handle(s.lock))
		if !ok || !l.Granted || l.Res != ldlm.ObjectRes(s.id) {
			return k, status.BadHandle // As useLock says: it may have another handle since a restart.
		}
		if mayWrite(&l) && (l.Desc.Mode != ldlm.PR || c.Header.Op == wire.OpWrite && !k.Lapsed(g.NowNsec())) {
			return k, nil
		}
	}
	o.permits.expired.Inc()
	return k, status.KeyExpired
}

func (p *permits) refuse(x *target.Export, c *rpc.Call, kind status.Kind, why string) error {
	p.refused.Note("capability refused", "target", p.target, "node", x.Member().Identity.Node, "peer", x.Peer, "op", c.Header.Op.String(), "why", why)
	return status.Errorf(kind, "%s: %v with %s", p.target, c.Header.Op, why)
}

// permitted checks the object that a request names, and its capability. That is left in the worker's scratch, and says whose object it is.
func (o *OST) permitted(e *env.Env, x *target.Export, c *rpc.Call, mode permit.Mode, lock uint64) (fid.ObjectID, error) {
	sc := scratchOf(e)
	m := &sc.object
	id, err := objectOf(m)
	if err != nil {
		return id, err
	}
	if id.Epoch() != 0 && mode == permit.Write {
		return id, status.ReadOnly
	}
	if err := o.versions.undo.AwaitVersion(c.Context(), e, id); err != nil {
		return id, err
	}
	if sc.capability, err = o.check(x, c, shown{m.Capability, id, mode, lock, false}); sc.capability.Mode != 0 {
		m.OwnerSeq, m.OwnerOid = uint64(sc.capability.File.Seq), sc.capability.File.OID
	}
	return id, err
}

// charged is who pays for the object of a request that was permitted: what the MDT has signed, whatever the client says. The client's word, in the
// file system's ids, is left in s.said: by that it keeps its allowances.
func (s *scratch) charged(p *nodemap.Policy, uid, gid, project uint32) (_, _, _ uint32) {
	k := &s.capability
	if k.Mode == 0 {
		s.said = quota.Owner{UID: uid, GID: gid, Project: project}
		return uid, gid, project
	}
	known := func(kind nodemap.Kind, said, signed uint32) uint32 {
		if id, ok := p.ToFS(kind, said); ok {
			return id
		}
		return signed
	}
	s.said = quota.Owner{UID: known(nodemap.UID, uid, k.UID), GID: known(nodemap.GID, gid, k.GID), Project: known(nodemap.Project, project, k.Project)}
	return k.UID, k.GID, k.Project
}

// mayLock refuses a lock that allows writing to a client that may not write now. Others need no capability: stat(2) takes them, for sizes.
func (o *OST) mayLock(e *env.Env, x *target.Export, c *rpc.Call) error {
	const reading = uint32(ldlm.PR | ldlm.CR | ldlm.NL)
	switch c.Header.Op {
	case wire.OpConvert:
		var m wirepb.ConvertRequest
		if err := c.Decode(&m); err != nil || m.Mode&^reading == 0 || x.Member().Policy() == nil {
			return err
		}
		return o.permits.refuse(x, c, status.Access, "no capability")
	case wire.OpEnqueue:
		if x.Member().Policy() == nil && len(c.Body) < permit.Size {
			return nil // It needs none and has none.
		}
		m := &scratchOf(e).enqueue
		m.ResetVT()
		if err := c.Decode(m); err != nil || m.Mode&^reading == 0 {
			return err
		}
		back := ldlm.Flags(m.Flags)&ldlm.Replay != 0 && x.Restored && o.t.Recovering()
		id := ldlm.ResID{Seq: m.ResSeq, OID: m.ResOid, Hash: m.ResHash, Type: ldlm.Type(m.ResType)}
		_, err := o.check(x, c, shown{bytes: m.Capability, id: id.Object(), mode: permit.Write, back: back})
		return err
	}
	return nil
}

// nodemapsChanged takes the objects' files from clients of this host that are confined now.
func (o *OST) nodemapsChanged(*nodemap.Table) {
	for _, x := range o.t.Exports() {
		p := peerOf(x)
		p.mu.Lock()
		if p.guest != nil && x.Member().Policy().Confined() {
			p.guest.End()
			p.guest = nil
		}
		p.mu.Unlock()
	}
}
