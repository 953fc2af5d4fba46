package client

import (
	"testing"

	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// bareClient is a client of one MDT with its tables, and without workers. Its MDC and lock cache may be nil.
func bareClient(m *mdc.MDC, locks *lockcache.Cache) *Client {
	c := &Client{mdts: lmv.New(&lmv.MDT{MDC: m, Locks: locks}), data: lov.NewSet()}
	c.meta = metacache.New(metacache.Options{MDTs: c.mdts})
	c.admin = adminQueries{mdts: c.mdts, staged: &c.staged}
	c.inodes.init()
	return c
}
