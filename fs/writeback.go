package fs

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/internal/writeback"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// startWriteBack puts the write-back cache in front of the client, if the mount has that option and can use it.
func (m *Mount) startWriteBack(statsPrefix string) {
	switch k := &m.o.Kernel; {
	case !m.o.WriteBack || k.ReadOnly:
	case k.Sync || k.DirSync:
		m.o.Log.Warn("the option writeback has no effect together with sync or dirsync")
	case !m.delegates.Load():
		m.o.Log.Warn("the option writeback has no effect: upgrade the MDS and mount again")
	default:
		m.writeBack.Store(writeback.New(writeback.Options{Client: m.client, Import: m.mdtImp, Locks: m.locks, Timeout: m.o.RetryLimit,
			Log: m.o.Log, Stats: m.o.Stats, StatsPrefix: statsPrefix}))
	}
}

// followDelegations follows a connect to the MDT. Delegations last as long as the export, and a new start knows them only from its recovery.
func (m *Mount) followDelegations(r *wirepb.ConnectReply) {
	m.delegates.Store(wire.Features(r.Features).Has(wire.FeatureWriteBack))
	restarted := m.mdtInstance.Swap(r.Instance) != r.Instance
	if cache := m.writeBack.Load(); cache != nil && (!r.Recovered || restarted && !r.Recovering) {
		cache.Evicted()
	}
}

// callbackMDT serves the MDT's calls.
func (m *Mount) callbackMDT(e *env.Env, c *rpc.Call) error {
	if cache := m.writeBack.Load(); cache != nil && c.Header.Op == wire.OpRecall {
		return cache.Recall(c)
	}
	if c.Header.Op == wire.OpTruncateNotice {
		if client := m.toTell(); client != nil {
			return client.ServeTruncateNotice(c)
		}
	}
	return m.locks.Callback(e, c)
}
