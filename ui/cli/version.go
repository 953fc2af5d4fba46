package cli

import (
	"crypto/sha256"
	"debug/elf"
	_ "embed"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// newVersion makes strake version.
func newVersion(deps Deps) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "print the version of this binary",
		Args:  noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "strake %s %s %s/%s\n", BuildVersion(deps.Version),
				runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		},
	}
}

// releases lists the releases and their commits. The file describes its format.
//
//go:embed releases.txt
var releases string

// archivedCommit is a commit's hash in a tree from git archive, and a placeholder in any other.
//
//go:embed archived.txt
var archivedCommit string

// unknownCommit ends the version of a build that follows a release and knows no commit. .ci/version prints it too.
const unknownCommit = "+unknown"

// BuildVersion gives the version that was linked in, or else the one that follows from the list of releases and from
// what go recorded. If the commit is unknown, it adds a fingerprint. "Versions" in docs/install.md lists the forms.
func BuildVersion(linked string) string {
	version := linked
	if version == "" {
		info, ok := debug.ReadBuildInfo()
		if !ok {
			info = &debug.BuildInfo{}
		}
		version = recordedVersion(info, releases, archivedCommit)
	}
	if strings.HasSuffix(version, unknownCommit) {
		return version + fingerprint()
	}
	return version
}

// fingerprint tells apart builds that know no commit, as with -buildvcs=false. It is "." and a hash of Go's build ID, or empty.
func fingerprint() string {
	f, err := elf.Open("/proc/self/exe")
	if err != nil {
		return ""
	}
	defer f.Close()
	if note := f.Section(".note.go.buildid"); note != nil {
		if id, err := note.Data(); err == nil {
			return fmt.Sprintf(".%.6x", sha256.Sum256(id))
		}
	}
	return ""
}

// recordedVersion names a build as .ci/version does in a shallow clone. list and archived are the texts of releases.txt
// and archived.txt.
func recordedVersion(info *debug.BuildInfo, list, archived string) string {
	// go would record the commit of any repository that an archive was unpacked in, so the archive's own comes first.
	if !strings.HasPrefix(archived, "$") {
		return commitVersion(list, strings.TrimSpace(archived))
	}
	var commit, dirty string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "-dirty"
		case s.Key == "vcs.revision":
			commit = s.Value
		}
	}
	module := strings.TrimSuffix(info.Main.Version, "+dirty")
	// For a commit without a tag, go makes up a version that ends in the commit's time and hash.
	pseudo := regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`).FindStringSubmatch(module)
	if pseudo != nil {
		return commitVersion(list, pseudo[1]) + dirty
	}
	if strings.HasPrefix(module, "v") {
		return module + dirty
	}
	return commitVersion(list, commit) + dirty
}

// commitVersion names a commit, which is empty if unknown, after the last release of the list.
func commitVersion(list, commit string) string {
	list = strings.TrimSpace(list)
	last := list[strings.LastIndexByte(list, '\n')+1:]
	release, hash, hasHash := strings.Cut(last, " ")
	switch {
	case !hasHash: // Only a release's own commit lists it without a hash.
		return release
	case commit == "":
		return release + unknownCommit
	case strings.HasPrefix(commit, hash):
		return release
	}
	return fmt.Sprintf("%s+g%.8s", release, commit)
}
