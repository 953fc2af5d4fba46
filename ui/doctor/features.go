package doctor

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/strakefs/strake/fs/fusefs"
	"github.com/strakefs/strake/ui/param"
)

// checkFeatures prints the table of what mounts use of the kernel. It asks the kernel itself, since distributions add features to older releases, and
// goes by the release only where it may not.
func (e *exam) checkFeatures(major, minor int) {
	if err := fusefs.CheckPageSize(); err != nil {
		e.say(fail, "Boot a kernel with pages of 4, 16 or 64 KiB on clients.", "%v", err)
	}
	var found map[string]bool
	if e.root == "" {
		found, _ = fusefs.Probe() // It fails without root, and the lack of /dev/fuse has a finding of its own.
	}
	for _, f := range fusefs.Features() {
		has, known := found[f.Name]
		var sinceMajor, sinceMinor int
		if _, err := fmt.Sscanf(f.Needs, "Linux %d.%d", &sinceMajor, &sinceMinor); !known && err == nil {
			has = cmp.Or(cmp.Compare(major, sinceMajor), cmp.Compare(minor, sinceMinor)) >= 0
			known = true
		}
		if has {
			e.say(ok, "", "%s: yes", f.Name)
		} else if known {
			e.say(note, f.Without, "%s: no, it needs %s", f.Name, f.Needs)
		}
	}
}

// checkPrivileges tells which capabilities a running client lacks. In a container they differ from those of this process.
func (e *exam) checkPrivileges(who string, p *param.Process) {
	e.area = "kernel"
	mounts, _ := p.Get("llite.*.kernel_features", false)
	for _, mount := range mounts {
		for _, f := range fusefs.Features() {
			if strings.HasPrefix(f.Needs, "CAP_") && strings.Contains(mount.Text, f.Name+": no") {
				e.say(note, f.Without, "%s: %s: no, it needs %s", who, f.Name, f.Needs)
			}
		}
	}
}
