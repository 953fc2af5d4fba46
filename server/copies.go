package server

import (
	"context"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/env"
)

// storeCopies makes --copies a permanent parameter, which replicas and later starts find. One that exists stays, so that a flag left in a unit
// file does not undo an administrator's later choice at each restart.
func (m *mds) storeCopies(ctx context.Context) error {
	if m.n.o.Config.Copies == 0 {
		return nil
	}
	copies := strconv.Itoa(m.n.o.Config.Copies)
	for _, s := range m.mgs.Params() {
		if !strings.HasSuffix(s.Pattern, "default_copies") {
			continue
		}
		if s.Value != copies {
			m.n.log.Warn("--copies is ignored, since the file system has a default: change that with lctl set_param -P "+s.Pattern+"="+copies, "default_copies", s.Value)
		}
		return nil
	}
	return m.mgs.SetParam(ctx, env.New(), "lod.*.default_copies", copies)
}
