package cli

import (
	"runtime/debug"
	"testing"
)

func TestRecordedVersion(t *testing.T) {
	const commit, pseudo = "0123456789abcdef0123", "v0.0.0-20260101000000-0123456789ab"
	for name, c := range map[string]struct{ module, revision, modified, want string }{
		"commit":         {pseudo, commit, "false", "0123456789ab"},
		"changed commit": {pseudo + "+dirty", commit, "true", "0123456789ab-dirty"},
		"tag":            {"v1.2.0", commit, "false", "v1.2.0"},
		"changed tag":    {"v1.2.0+dirty", commit, "true", "v1.2.0-dirty"},
		"from a proxy":   {"v1.2.0", "", "", "v1.2.0"},
		"without git":    {"(devel)", "", "", "devel"},
	} {
		info := debug.BuildInfo{Main: debug.Module{Version: c.module},
			Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: c.revision}, {Key: "vcs.modified", Value: c.modified}}}
		if got := recordedVersion(&info); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestBuildWithoutACommitHasAFingerprint(t *testing.T) {
	if got := fingerprint(); len(got) != len("+0123456789ab") || BuildVersion("") == "devel" {
		t.Errorf("fingerprint %q, version %q", got, BuildVersion(""))
	}
}
