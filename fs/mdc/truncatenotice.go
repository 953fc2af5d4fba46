package mdc

import (
	"context"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// AnnounceTruncate has the MDT pass a notice on to the other writers of a file. Precondition: the MDT has wire.FeatureTruncateNotice.
func (m *MDC) AnnounceTruncate(ctx context.Context, notice *wirepb.TruncateNotice) (*wirepb.TruncateNoticeReply, error) {
	reply := new(wirepb.TruncateNoticeReply)
	_, err := m.call(ctx, wire.OpAnnounceTruncate, notice, reply, nil)
	return reply, err
}
