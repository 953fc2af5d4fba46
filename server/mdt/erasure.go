package mdt

import (
	"strings"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// This file has what requests need to know of erasure coding. Package rebuild does the coding.

var (
	errSealed = status.Errorf(status.NotSupport,
		"mdt: the file is erasure-coded, and this client would write past its parity: upgrade strake on the client")
	errOldReplica = status.Errorf(status.NotSupport, "mdt: a replica of the MDT is too old for erasure coding: upgrade strake on all of them")
	errCodingLags = status.Errorf(status.NoOST, "mdt: space is short, and erasure coding has yet to make room")
)

// codedDefault is the parameter default_ec, with its encoded template.
type codedDefault struct {
	code     layout.Code
	template []byte
}

// registerErasure enters the parameter default_ec.
func (h *Handler) registerErasure() {
	if h.o.Stats == nil {
		return
	}
	h.o.Stats.Param("lod."+stats.Element(h.o.Name)+"-mdtlov.default_ec",
		"Erasure code K+M of new files for which no directory has a default layout, or none.", func() string {
			if d := h.defaultCode.Load(); d != nil {
				return d.code.String()
			}
			return "none"
		}, h.setDefaultCode)
}

func (h *Handler) setDefaultCode(text string) error {
	var d *codedDefault
	if text = strings.TrimSpace(text); text != "none" {
		code, err := layout.ParseCode(text)
		if err != nil {
			return err
		}
		template := layout.DefaultCoded(code)
		d = &codedDefault{code: code, template: template.Append(nil)}
	}
	h.defaultCode.Store(d)
	h.delegations.termsChanged()
	return nil
}

// DefaultCode is the parameter default_ec while it applies to new files, and else zero.
func (h *Handler) DefaultCode() layout.Code {
	if d := h.defaultCode.Load(); d != nil && h.rootDef.Load() == nil && h.mayStoreCodes() {
		return d.code
	}
	return layout.Code{}
}

// mayStoreCodes reports whether every replica of the MDT could read a layout with a code.
func (h *Handler) mayStoreCodes() bool { return h.format() >= mdd.FormatIndex }

// hasOldWriters reports whether a client is connected that may write, and does not know sealed components.
func (h *Handler) hasOldWriters() bool {
	for _, x := range h.target.Exports() {
		if x.Kind == rpc.KindClient && !x.ReadOnly && !x.Features().Has(wire.FeatureErasure) {
			return true
		}
	}
	return false
}

// refuseSealed returns an error, and logs it, if the client would write a sealed component of n without knowing it.
func (p *layoutPlan) refuseSealed(n *record.Inode) error {
	if !layout.IsCoded(n.Layout) || p.replay.on || p.x.Features().Has(wire.FeatureErasure) {
		return nil
	}
	if err := n.DecodeLayout(&p.model); err != nil || !p.model.HasSeal() {
		return err
	}
	p.h.oldClients.Note("erasure-coded file refused: the client is too old to write it; upgrade strake there",
		"target", p.h.o.Name, "peer", p.x.Peer, "op", p.c.Header.Op.String(), "fid", n.FID.String())
	return errSealed
}

// mayGetSeals refuses to give the file f the layout of from if that is sealed, and an old client may be writing f.
func (p *layoutPlan) mayGetSeals(f fid.FID, from *record.Inode) error {
	if err := p.refuseSealed(from); err != nil || !layout.IsCoded(from.Layout) || p.replay.on {
		return err
	}
	if from.DecodeLayout(&p.model) == nil && p.model.HasSeal() && p.h.opens.hasWriter(f) && p.h.hasOldWriters() {
		return errSealed
	}
	return nil
}

// awaitCoding keeps a writer from getting further mirrors in components of p.wish while only coding can make room for them. The client repeats
// its request.
func (p *layoutPlan) awaitCoding(places layout.Places, f fid.FID) error {
	lags := p.h.healing.Hooks().CodingLags
	for i := range p.wish.Components {
		if c := &p.wish.Components[i]; places.Has(i) && !c.Code.IsZero() && lags != nil && lags(f, c) {
			return errCodingLags
		}
	}
	return nil
}

// mayThaw checks a THAW or a CUT of q.child. A CUT destroys data, so only a writer may send it. A truncate makes its client one.
func (q *request) mayThaw(verb wirepb.MirrorRequest_Verb) error {
	switch n := &q.child; {
	case !n.IsFile():
		return status.Errorf(status.Invalid, "mdt: %v is no regular file, and has nothing to thaw", n.FID)
	case q.h.opens.isWriter(n.FID, q.xs):
		return nil
	case q.x.ReadOnly || q.guard.frozen():
		return status.ReadOnly
	case verb == wirepb.MirrorRequest_CUT:
		return status.Errorf(status.Perm, "mdt: the client cuts %v, but is not one of its writers", n.FID)
	}
	return posix.Permission(&q.cred, q.child.Posix(), posix.Write)
}
