package cli

import (
	"regexp"
	"runtime/debug"
	"testing"
)

func TestRecordedVersion(t *testing.T) {
	const (
		commit, pseudo = "0123456789abcdef0123", "v0.0.0-20260101000000-0123456789ab"
		list           = "# comment\nv0.2.0 22222222\nv0.3.0 33333333\n"
		placeholder    = "$Format:%H$\n"
	)
	for name, c := range map[string]struct{ module, revision, modified, added, archived, want string }{
		"commit":                 {module: pseudo, revision: commit, want: "v0.3.0+g01234567"},
		"changed commit":         {module: pseudo + "+dirty", revision: commit, modified: "true", want: "v0.3.0+g01234567-dirty"},
		"commit after a tag":     {module: "v0.3.1-0.20260101000000-0123456789ab", revision: commit, want: "v0.3.0+g01234567"},
		"commit, no module":      {module: "(devel)", revision: commit, want: "v0.3.0+g01234567"},
		"listed commit":          {module: "(devel)", revision: "33333333abcdef", want: "v0.3.0"},
		"tag":                    {module: "v1.2.0", revision: commit, want: "v1.2.0"},
		"changed tag":            {module: "v1.2.0+dirty", revision: commit, modified: "true", want: "v1.2.0-dirty"},
		"tag from a proxy":       {module: "v1.2.0", want: "v1.2.0"},
		"commit from a proxy":    {module: pseudo, want: "v0.3.0+g01234567"},
		"without git":            {module: "(devel)", want: "v0.3.0+unknown"},
		"release":                {module: pseudo, revision: commit, added: "v0.4.0\n", want: "v0.4.0"},
		"release without git":    {module: "(devel)", added: "v0.4.0\n", want: "v0.4.0"},
		"archive":                {module: "(devel)", archived: "abcdef0123456789\n", want: "v0.3.0+gabcdef01"},
		"archive in another git": {module: pseudo, revision: commit, archived: "abcdef0123456789\n", want: "v0.3.0+gabcdef01"},
	} {
		info := debug.BuildInfo{Main: debug.Module{Version: c.module},
			Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: c.revision}, {Key: "vcs.modified", Value: c.modified}}}
		if c.archived == "" {
			c.archived = placeholder
		}
		if got := recordedVersion(&info, list+c.added, c.archived); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestBuildWithoutACommitHasAFingerprint(t *testing.T) {
	if got := BuildVersion("v0.3.0+unknown"); !regexp.MustCompile(`^v0\.3\.0\+unknown\.[0-9a-f]{12}$`).MatchString(got) {
		t.Errorf("a build without a commit has the version %q", got)
	}
	if got := BuildVersion(""); !regexp.MustCompile(`^v\d+\.\d+\.\d+`).MatchString(got) {
		t.Errorf("a build without a linked version names no release: %q", got)
	}
}
