package server

import (
	"context"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/osp"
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
			m.n.log.Warn("--copies is ignored, since the file system has a default: "+
				"change that with lctl set_param -P "+s.Pattern+"="+copies, "default_copies", s.Value)
		}
		return nil
	}
	return m.mgs.SetParam(ctx, env.New(), "lod.*.default_copies", copies)
}

// hasOtherCopy reports whether each object that a file has on a target has a twin that is in sync, or parity.
func (m *mds) hasOtherCopy(f fid.FID, target string) (covered bool) {
	file, err := m.mdt.Healing().File(f)
	if err != nil {
		return false
	}
	for _, c := range file.Layout.Components {
		for o := range c.Objects {
			if osp.TargetName(m.n.o.Config.FSName, o.OST) == target {
				if covered = c.Covers(o.Index, o.Stripe, file.Layout.Gen) || c.Spares(o); !covered {
					return false
				}
			}
		}
	}
	return covered
}
