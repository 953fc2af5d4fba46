package ost

import (
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/ofd"
)

// This file has the parameters that keep long streams out of the host's page cache.

const (
	// defaultCachedMiB is how long an object may be and stay in the cache however it is used.
	defaultCachedMiB = 32
	// maxCachedMiB is more than any host has.
	maxCachedMiB = 1 << 40
)

func registerStream(r *stats.Registry, base string, t *ofd.Tunables) {
	registerMiB(r, base+"write_cache_max_mb",
		"Size of an object in MiB above which large writes do not stay in the host's page cache.", &t.WriteCacheMiB)
	registerMiB(r, base+"read_cache_max_mb",
		"Size of an object in MiB above which large reads of a single client do not fill the host's page cache.", &t.ReadCacheMiB)
}

func registerMiB(r *stats.Registry, path, help string, value *atomic.Int64) {
	r.Param(path, help, func() string { return strconv.FormatInt(value.Load(), 10) }, func(text string) error {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 || n > maxCachedMiB {
			return fmt.Errorf("%q is no number of MiB from 0 to %d", text, int64(maxCachedMiB))
		}
		value.Store(n)
		return nil
	})
}
