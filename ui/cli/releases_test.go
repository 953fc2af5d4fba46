package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestChangelogHasTheListedReleases(t *testing.T) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	var sections []string
	for _, m := range regexp.MustCompile(`(?m)^## (\d\S*)\n\n(?:Commit (\w+),)?`).FindAllStringSubmatch(string(changelog), -1) {
		sections = append(sections, strings.TrimSpace("v"+m[1]+" "+m[2]))
	}
	slices.Reverse(sections)
	if listed := regexp.MustCompile(`(?m)^v.*`).FindAllString(releases, -1); !slices.Equal(listed, sections) {
		t.Errorf("releases.txt has %q, and CHANGELOG.md %q", listed, sections)
	}
}

// TestVersionScript runs .ci/version in a repository of its own, and in clones and archives of that.
func TestVersionScript(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	base := t.TempDir()
	sh := func(script string) string {
		t.Helper()
		cmd := exec.Command("sh", "-ec", "mkdir -p repo; cd repo\n"+script)
		cmd.Dir = base
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "ROOT=" + root, "HOME=" + base, "GIT_CONFIG_NOSYSTEM=1"}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	const (
		full    = ".ci/version"
		shallow = `rm -rf ../copy; git clone -q --depth 1 "file://$PWD" ../copy; ../copy/.ci/version`
		archive = "rm -rf ../copy; git archive --prefix=copy/ HEAD | tar -x -C ..; ../copy/.ci/version"
		copied  = "rm -rf ../copy; cp -r . ../copy; rm -rf ../copy/.git; ../copy/.ci/version"
	)
	want := func(version string, scripts ...string) {
		t.Helper()
		version = strings.ReplaceAll(version, "HASH", sh("git rev-parse HEAD")[:8])
		for _, script := range scripts {
			if got := sh(script); got != version {
				t.Errorf("%s: %q, want %q", script, got, version)
			}
		}
	}

	sh(`git init -q; git config user.name test; git config user.email test@example.org
		mkdir -p .ci ui/cli; cp "$ROOT/.ci/version" .ci; cp "$ROOT/ui/cli/.gitattributes" ui/cli
		echo '$Format:%H$' >ui/cli/archived.txt; echo v1.2.0 >ui/cli/releases.txt
		git add .; git commit -qm release`)
	want("v1.2.0", full, shallow, archive, copied)

	sh(`echo "v1.2.0 $(git rev-parse --short=8 HEAD)" >ui/cli/releases.txt`)
	want("v1.2.0-dirty", full)
	sh("git commit -qam hash; git commit -q --allow-empty -m later")
	want("v1.2.0+2.gHASH", full)
	want("v1.2.0+gHASH", shallow, archive)
	want("v1.2.0+unknown", copied)
	want("v1.2.0", ".ci/version HEAD~2")

	sh("git tag v1.3.0-rc1")
	want("v1.3.0-rc1", full, shallow)
}

func TestDebianVersionsRise(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip(err)
	}
	previous := "0~"
	for _, build := range []struct{ version, seconds string }{
		{"14c26792-dirty", "9000"},
		{"v0.3.0-rc1", "8000"},
		{"v0.3.0", "1000"},
		{"v0.3.0-dirty", "1000"},
		{"v0.3.0+gffffffff", "2000"},
		{"v0.3.0+9.g11111111", "3000"},
		{"v0.3.0+9.g11111111-dirty", "3000"},
		{"v0.3.0+unknown", "4000"},
		{"v0.3.0+10.g00000000", "5000"},
		{"v0.3.1", "0"},
	} {
		out, err := exec.Command("../../.ci/version", "--deb", build.version, build.seconds).Output()
		if err != nil {
			t.Fatal(err)
		}
		deb := strings.TrimSpace(string(out))
		// dpkg only warns of bad syntax.
		if out, err := exec.Command("dpkg", "--compare-versions", previous, "lt", deb).CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("%s gives %s, which does not follow %s: %v: %s", build.version, deb, previous, err, out)
		}
		previous = deb
	}
}
