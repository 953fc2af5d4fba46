package ldlm

// shardActivity differs after any operation that can change the figures of a shard's resource table.
type shardActivity struct {
	counts           Counts
	lookups          uint64
	entries, buckets int
}

// tableWalk is the result of a walk of a shard's resource table, and the activity before it.
type tableWalk struct {
	after shardActivity
	stats TableStats
}

// tableStatsLocked walks the resource table only if the shard was used since the last walk. An idle server is asked all the time, and may have
// millions of cached locks.
func (sh *shard) tableStatsLocked() TableStats {
	t := &sh.table
	now := shardActivity{counts: sh.count, lookups: t.hits + t.misses, entries: t.n, buckets: len(t.buckets)}
	if now != sh.lastWalk.after {
		sh.lastWalk = tableWalk{after: now, stats: t.stats()}
	}
	return sh.lastWalk.stats
}
