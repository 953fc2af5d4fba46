package stats

// Scope returns another handle of the same tree, for a part of the process that may be given up while it still runs.
// It is nil for a nil registry.
func (r *Registry) Scope() *Registry {
	if r == nil {
		return nil
	}
	return &Registry{tree: r.tree}
}

// Revoke makes this handle add, rename and remove no more paths, since those may belong to its user's successor.
// It does nothing for a nil registry.
func (r *Registry) Revoke() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.revoked = true
}
