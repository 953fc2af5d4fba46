package mdc

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/wire"
)

// errNotSent says that a hand-over has had no bytes to carry.
var errNotSent = errors.New("mdc: the hand-over was not sent")

// HandOver sends the report of a new file with its Cargo, steps down as its writer, and makes a read lock of its DOM lock. With giveUp
// the request also cancels the inode's other locks. It waits for no client. If the MDT refuses, the bytes stay dirty under a write lock.
// Precondition: ctx ends only with the mount, and no call changes the file meanwhile.
func (m *MDC) HandOver(ctx context.Context, r Report, giveUp bool) {
	res := ldlm.InodeRes(r.FID)
	data, held := m.locks.Match(&ldlm.Wanted{Res: res, Modes: ldlm.PW, Bits: ldlm.DOM})
	if !held {
		return
	}
	defer m.locks.Unpin(data.Handle)
	r.Downgrade, _ = m.locks.Remote(data.Handle)
	r.handOver = new(lockcache.Early)
	if giveUp {
		m.locks.Early(ctx, r.handOver, &ldlm.Early{Res: res, Mode: ldlm.EX, Bits: ldlm.Full &^ ldlm.DOM})
	}
	r.write, _ = r.Cargo.Load(ctx, wire.DataMax)
	if r.write == nil {
		m.locks.EarlyDone(r.handOver, errNotSent)
		return
	}
	err := m.send(ctx, []Report{r})
	r.Cargo.Unload(r.write, err == nil)
	if err == nil {
		m.locks.DowngradedData(data.Handle)
	}
	m.locks.EarlyDone(r.handOver, err)
}
