package boltfile

// Checked is what the guards of one write transaction have learned. The zero value is ready for use.
type Checked struct {
	sound PageSet
	// branches are the sound pages that have children, and roots the IDs of those of them that begin a tree.
	branches []Page
	roots    []uint64
	// mayMerge says that removals may make bbolt merge pages.
	mayMerge bool
}

// add notes a sound page.
func (c *Checked) add(p Page, isRoot bool) {
	if c.sound.Has(p.ID()) {
		return
	}
	if c.sound == nil {
		c.sound = PageSet{}
	}
	c.sound.Add(p.ID(), 1)
	if p.Leaf() {
		return
	}
	c.branches = append(c.branches, p)
	if isRoot {
		c.roots = append(c.roots, p.ID())
	}
}

// MergesAreSafe reports whether the transaction may be committed. It faults where the disk fails.
//
// When bbolt merges two branches, it gives a new parent to every changed page that they point to. So a damaged pointer that no key
// has followed would take a page away from its true parent. Both parents have been checked, so such a page has two pointers here.
func (c *Checked) MergesAreSafe() bool {
	if !c.mayMerge {
		return true
	}
	reached := PageSet{}
	for _, id := range c.roots {
		reached.Add(id, 1)
	}
	for _, p := range c.branches {
		for i := range p.Count() {
			child := p.Child(i)
			if !c.sound.Has(child) {
				continue
			}
			if reached.Has(child) {
				return false
			}
			reached.Add(child, 1)
		}
	}
	return true
}
