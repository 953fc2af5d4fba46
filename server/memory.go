package server

import (
	"errors"
	"log/slog"
	"strconv"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/cadence"
	"github.com/strakefs/strake/internal/base/memlimit"
)

// memory is the machine's or the cgroup's in bytes, which bounds the memory of locks and of cached objects; 0 when it cannot be known.
func memory(log *slog.Logger) uint64 {
	m, err := memlimit.Read()
	if err != nil {
		log.Warn("the machine's memory is not known: the memory of locks has no bound until ldlm.lock_limit_mb is set", "err", err)
		return 0
	}
	return m.Total
}

// idleBulkBytes bounds the buffers that the RPC server keeps for later requests. Unknown memory gives 0, the server's default.
func idleBulkBytes(total uint64) int { return int(min(64<<20, total/16)) }

// fitRequestLimits lowers the RPC server's defaults to what so many bytes of memory allow. Call it before permanent values are applied.
func fitRequestLimits(reg *stats.Registry, total uint64) error {
	if reg == nil || total == 0 {
		return nil
	}
	lower := func(path string, most uint64) error {
		return reg.Walk(path, func(e stats.Entry) error {
			now, err := strconv.ParseUint(e.Text(), 10, 64)
			if err != nil || now <= most {
				return err
			}
			return e.Set(strconv.FormatUint(most, 10))
		})
	}
	mib := total >> 20
	return errors.Join(
		lower("rpc.server.max_memory_mb", max(32, mib/3)),
		lower("rpc.server.max_node_memory_mb", max(32, mib/4)),
		lower("rpc.server.max_connections", max(4096, mib)),
	)
}

// memoryEvery is how often the node looks at what memory the machine has left.
const memoryEvery = 2 * time.Second

// memoryLoop lets the object caches give memory back while the machine is short of it.
func (n *Node) memoryLoop() {
	for {
		select {
		case <-cadence.Next(memoryEvery):
		case <-n.lifetime.ctx.Done():
			return
		}
		if m, err := memlimit.Read(); err == nil {
			n.objects.Look(m.Available)
		}
	}
}
