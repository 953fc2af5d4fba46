package treecopy

import (
	"strings"
	"unicode/utf8"
)

// otherCase returns a name in upper case, or else in lower case. It is empty if the name has neither.
func otherCase(name string) string {
	if !utf8.ValidString(name) {
		return ""
	}
	for _, other := range []string{strings.ToUpper(name), strings.ToLower(name)} {
		if other != name {
			return other
		}
	}
	return ""
}

// inodeOf returns which inode a name leads to in a directory, or the zero value.
func (h *handle) inodeOf(name string) inodeID {
	found, _ := h.lookUp(name)
	if found == nil {
		return inodeID{}
	}
	defer found.close()
	return found.id()
}

// ignoresCaseOf reports whether a directory finds an entry under another case too. It cannot tell for a file with
// several links, which may really have both names.
func (h *handle) ignoresCaseOf(name string) bool {
	other, _ := h.lookUp(otherCase(name))
	if other == nil {
		return false
	}
	defer other.close()
	hasOneName := other.isDirectory() || other.stat.Nlink == 1
	return hasOneName && other.id() == h.inodeOf(name)
}

// reportMergedNames reports the entries of a copied directory that the destination takes for another one, because it
// ignores case. If it heeds case, that usually costs one lookup.
func (c *copier) reportMergedNames(d *directory) {
	if d.recasedName == "" || d.destination.inodeOf(d.recasedName) == (inodeID{}) {
		return
	}
	firstNames := map[string]string{}
	for e, err := range d.source.entries() {
		c.report.failed(err)
		folded := strings.ToUpper(e.name)
		first, isTaken := firstNames[folded]
		if !isTaken {
			firstNames[folded] = e.name
			continue
		}
		copied := d.destination.inodeOf(first)
		isMerged := copied != inodeID{} && copied == d.destination.inodeOf(e.name)
		if isMerged && d.source.inodeOf(first) != d.source.inodeOf(e.name) {
			why := "the destination ignores case, and has one entry for " + first + " and " + e.name + ": rename one in the source"
			c.report.failed(d.source.refusal("not copied in full", why))
		}
	}
}
