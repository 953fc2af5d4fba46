package mdt

import "github.com/strakefs/strake/fs/stats"

// controls are what `strake bench seeds` compares the MDT with. They are nil without fault injection.
type controls struct{ untracked *stats.Control }

func (h *Handler) registerControls() {
	r, at := h.o.Stats, "mdt."+h.o.Name+".control_"
	h.ns.LateAttrs = r.Control(at+"late_attributes", "a new inode is put bare, and its attributes are set afterwards.", nil)
	h.controls.untracked = r.Control(at+"no_dependencies", "operations declare no dependencies, so that recovery is unsafe.", nil)
}
