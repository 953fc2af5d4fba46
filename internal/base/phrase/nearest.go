package phrase

import (
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// Near returns the names that a word may be a slip of the keys for, the nearest first.
func Near(word string, names []string) []string {
	const slipsMax = 2
	return within(min(slipsMax, (len(word)+1)/2), word, names)
}

func within(edits int, word string, names []string) []string {
	distance := func(name string) int {
		return levenshtein.ComputeDistance(strings.ToLower(word), strings.ToLower(name))
	}
	near := slices.Compact(slices.Sorted(slices.Values(names)))
	near = slices.DeleteFunc(near, func(name string) bool { return name == word || distance(name) > edits })
	slices.SortStableFunc(near, func(a, b string) int { return distance(a) - distance(b) })
	return near
}

// Nearest returns the name that a wrong word most likely stands for, or "" if none is like it.
func Nearest(word string, names []string) string {
	longer := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return len(word) < 3 || !strings.HasPrefix(name, word) })
	if found := slices.Concat(Near(word, names), longer, within(len(word)/3, word, names)); len(found) > 0 {
		return found[0]
	}
	for _, name := range names { // The word may be the mistyped first half of a name.
		first, _, isCompound := strings.Cut(name, "-")
		if isCompound && len(word) > 4 && len(Near(word, []string{first})) > 0 {
			return name
		}
	}
	return ""
}

// Corrected returns a dotted path with one mistyped element replaced by a word of the known paths, so that exists accepts it.
// It returns "" if there is none. Elements with digits or wildcards stay, since they name instances that may come later.
func Corrected(path string, known []string, exists func(path string) bool) string {
	words := strings.FieldsFunc(strings.Join(known, "."), func(r rune) bool { return strings.ContainsRune(".*{,}", r) })
	elements := strings.Split(path, ".")
	for i, element := range slices.Backward(elements) {
		if strings.ContainsAny(element, "0123456789*?[{") || slices.Contains(words, element) {
			continue
		}
		for _, word := range Near(element, words) {
			changed := slices.Clone(elements)
			changed[i] = word
			if candidate := strings.Join(changed, "."); exists(candidate) {
				return candidate
			}
		}
	}
	return ""
}
