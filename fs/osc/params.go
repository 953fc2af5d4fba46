package osc

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
)

const (
	mib       = 1 << 20
	pageBytes = 4096
)

// param is a number that can be set.
type param struct {
	name, help  string
	least, most int64
	get         func() int64
	set         func(int64)
}

// registerParams enters the settable parameters under Lustre's names. A change holds for what is written from then on.
func (c *OSC) registerParams(r *stats.Registry) {
	params := []param{
		{"max_dirty_mb", "Limit of dirty and unanswered data in MiB.", 1, 2047,
			func() int64 { return c.maxDirty.Load() / mib }, func(n int64) { c.maxDirty.Store(n * mib); c.cache.announce() }},
		{"max_rpcs_in_flight", "Reads and writes in flight under a lock, and nearly as many without; the server may allow less.", 1, rpc.MaxInFlightLimit,
			c.maxInFlight.Load, func(n int64) { c.wantInFlight(int(n)) }},
		{"max_pages_per_rpc", "Pages of 4 KiB in a full WRITE.", minRPCBytes / pageBytes, int64(c.block / pageBytes),
			func() int64 { return c.maxRPC.Load() / pageBytes }, func(n int64) { c.maxRPC.Store(n * pageBytes) }},
	}
	if i, ok := c.o.Import.(limiter); ok {
		params = append(params,
			param{"max_in_flight_mb", "MiB of reads and writes in flight under a lock, and as much without.", wire.BulkMax / mib, 1024,
				func() int64 { return i.InFlightBytes() / mib }, func(n int64) { i.SetInFlightBytes(n * mib) }},
			param{"conns_per_peer", "Connections for reads and writes at most. All but one are opened under load.", 1, rpc.MaxConnsPerPeer,
				func() int64 { return int64(i.ConnsPerPeer()) }, func(n int64) { i.SetConnsPerPeer(int(n)) }},
		)
	}
	for _, p := range params {
		r.Param(c.path(p.name), p.help, func() string { return strconv.FormatInt(p.get(), 10) }, func(text string) error {
			n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
			if err != nil || n < p.least || n > p.most {
				return fmt.Errorf("osc: %s is a number from %d to %d, not %q", p.name, p.least, p.most, text)
			}
			p.set(n)
			return nil
		})
	}
}
