package mdt

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/strakefs/strake/server/internal/mdd"
)

// registerProjects enters the parameter, with the field's name and meaning.
func (h *Handler) registerProjects() {
	if h.o.Stats == nil {
		return
	}
	h.o.Stats.Param("mdt."+h.o.Name+".enable_chprojid_gid",
		"Group whose members may change the project of their files and folders; 0: root alone, -1: every owner.",
		func() string { return strconv.FormatInt(h.projects.Load(), 10) }, func(text string) error {
			n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
			if err != nil || n < mdd.ProjectsOfAll || n >= math.MaxUint32 {
				return fmt.Errorf("%q is no group id, 0 or -1", text)
			}
			h.projects.Store(n)
			return nil
		})
}
