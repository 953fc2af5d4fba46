package mdt

import (
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
)

// registerMirrors enters the default number of copies, and the count of refused clients.
func (h *Handler) registerMirrors() {
	h.copies.Store(int64(max(h.o.Copies, 1)))
	h.registry.WatchedNumber("lod."+stats.Element(h.o.Name)+"-mdtlov.default_copies",
		"Copies that a new file gets unless its layout or a directory's default says how many.",
		&h.copies, stats.Range{Min: 1, Max: layout.MaxMirrors}, h.delegations.termsChanged)
	h.registerErasure()
	h.oldClients = stats.NewRefusals(h.o.Stats, h.log, "mdt."+h.o.Name+".refused_old_clients",
		"Requests refused because the client is too old for mirrored files.")
}

// DefaultCopies is the parameter default_copies.
func (h *Handler) DefaultCopies() int { return int(h.copies.Load()) }

// defaultMirrors returns those of a directory's default layout, else of the root's, else as many as default_copies says. They lie in p's memory.
func (p *layoutPlan) defaultMirrors(dirDefault []byte) []layout.Mirror {
	if root := p.h.rootDef.Load(); root != nil && !layout.IsMirrored(dirDefault) {
		dirDefault = *root
	}
	if l := &p.model; layout.IsMirrored(dirDefault) && l.Decode(dirDefault) == nil {
		return l.Components[slices.IndexFunc(l.Components, func(c layout.Component) bool { return len(c.Mirrors) > 0 })].Mirrors
	}
	p.mirrors = p.mirrors[:0]
	for id, n := 1, p.h.DefaultCopies(); n > 1 && id <= n; id++ {
		p.mirrors = append(p.mirrors, layout.Mirror{ID: uint16(id)})
	}
	return p.mirrors
}

// mirrorsOfFile returns those that a file passes on to further components or to a new layout: its last component's, which it has from its
// directory unless somebody chose others.
func (p *layoutPlan) mirrorsOfFile(encoded []byte) []layout.Mirror {
	l := &p.model
	if l.Decode(encoded) == nil && !l.IsZero() && l.Components[len(l.Components)-1].Pattern != layout.OnMDT {
		return l.Components[len(l.Components)-1].Mirrors
	}
	if p.replay.on && l.Decode(p.replay.entry.Layout) == nil && len(l.Components) > 1 { // The default may have changed since the first run.
		return l.Components[1].Mirrors
	}
	return p.defaultMirrors(nil)
}
