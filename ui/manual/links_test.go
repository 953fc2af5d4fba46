package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const repository = "../.."

var (
	markdownLink = regexp.MustCompile(`\]\(([^):\s]+)\)`) // A colon means a URL.
	heading      = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor  = regexp.MustCompile(`[^\pL\pN_ -]`)
)

func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, path))
	if err != nil {
		t.Error(err)
	}
	return string(text)
}

func trackedPages(t *testing.T, pattern string) []string {
	t.Helper()
	out, err := exec.Command("git", "-C", repository, "ls-files", pattern).Output()
	if err != nil || len(out) == 0 {
		t.Fatalf("no page matches %s: %v", pattern, err)
	}
	return strings.Fields(string(out))
}

// anchorsOf follows GitHub's rule for the anchor of a heading.
func anchorsOf(text string) (anchors []string) {
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		words := notInAnchor.ReplaceAllString(strings.ToLower(m[1]), "")
		anchors = append(anchors, strings.ReplaceAll(words, " ", "-"))
	}
	return anchors
}

func TestLinksAndAnchorsResolve(t *testing.T) {
	for _, page := range trackedPages(t, "*.md") {
		for _, m := range markdownLink.FindAllStringSubmatch(readPage(t, page), -1) {
			file, anchor, hasAnchor := strings.Cut(m[1], "#")
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}
			if _, err := os.Stat(filepath.Join(repository, target)); err != nil {
				t.Errorf("%s: %v", page, err)
			} else if hasAnchor && !slices.Contains(anchorsOf(readPage(t, target)), anchor) {
				t.Errorf("%s: %s has no heading for #%s", page, target, anchor)
			}
		}
	}
}

func TestTheIndexHasEveryPage(t *testing.T) {
	const index = "docs/README.md"
	for _, page := range trackedPages(t, "docs/*.md") {
		if page != index && !strings.Contains(readPage(t, index), "]("+filepath.Base(page)+")") {
			t.Errorf("%s lacks %s", index, page)
		}
	}
}
