package virtual

import (
	"strconv"
	"strings"
)

// PageOSTs is how many OSTs a page of About or Space has, unless it is the last. So many fit the 64 KiB of an extended attribute.
const PageOSTs = 128

// Page names the page of About or Space whose OSTs begin at the index first. The one that begins at 0 also has the other targets. A mount
// of release 0.2.0 or before has no pages.
func Page(of string, first uint32) string { return of + "." + strconv.FormatUint(uint64(first), 10) }

// ParsePage is the reverse of Page.
func ParsePage(name, of string) (first uint32, ok bool) {
	text, ok := strings.CutPrefix(name, of+".")
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseUint(text, 10, 32)
	return uint32(n), err == nil
}
