package cli

import (
	"crypto/sha256"
	"debug/elf"
	"fmt"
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

// BuildVersion gives the version that was linked in, or else what go recorded, or else "devel" and a fingerprint.
func BuildVersion(linked string) string {
	if linked != "" {
		return linked
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "devel"
	}
	if version := recordedVersion(info); version != "devel" {
		return version
	}
	return "devel" + fingerprint()
}

// fingerprint tells apart builds that know no commit, as with -buildvcs=false. It is "+" and a hash of Go's build ID, or empty.
func fingerprint() string {
	f, err := elf.Open("/proc/self/exe")
	if err != nil {
		return ""
	}
	defer f.Close()
	if note := f.Section(".note.go.buildid"); note != nil {
		if id, err := note.Data(); err == nil {
			return fmt.Sprintf("+%.6x", sha256.Sum256(id))
		}
	}
	return ""
}

// recordedVersion is the tag of the build, or else its commit. As with make build, "-dirty" marks changes that are not committed.
func recordedVersion(info *debug.BuildInfo) string {
	version, dirty := strings.TrimSuffix(info.Main.Version, "+dirty"), ""
	if version == "" || version == "(devel)" {
		version = "devel"
	}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "-dirty"
		case s.Key == "vcs.revision" && len(s.Value) >= 12:
			// For a commit without a tag, go makes up a version that ends in the commit.
			if commit := s.Value[:12]; version == "devel" || strings.HasSuffix(version, commit) {
				version = commit
			}
		}
	}
	return version + dirty
}
