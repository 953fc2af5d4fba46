package mdt

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/attr"
)

// projectsOfAll lets every owner change the project of a file. Otherwise only root may, and owners in one group: who could take files out of
// a project would not be bound by its limits.
const projectsOfAll = -1

// registerProjects enters the parameter, with the field's name and meaning.
func (h *Handler) registerProjects() {
	if h.o.Stats == nil {
		return
	}
	h.o.Stats.Param("mdt."+h.o.Name+".enable_chprojid_gid",
		"Group whose members may change the project of their files and folders; 0: root alone, -1: every owner.",
		func() string { return strconv.FormatInt(h.projects.Load(), 10) }, func(text string) error {
			n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
			if err != nil || n < projectsOfAll || n >= math.MaxUint32 {
				return fmt.Errorf("%q is no group id, 0 or -1", text)
			}
			h.projects.Store(n)
			return nil
		})
}

// mayProject reports whether who asks may change the project of what is theirs.
func (o *op) mayProject() bool {
	if o.cred.Can(attr.CapsQuota) {
		return true
	}
	gid := o.h.projects.Load()
	return gid == projectsOfAll || gid > 0 && o.cred.InGroup(uint32(gid))
}
