package client

import (
	"context"
	"strconv"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
)

func (a *adminQueries) pools(ctx context.Context) []layout.Pool {
	if a.listPools == nil {
		return nil
	}
	return a.listPools(ctx)
}

// poolNames appends the pools' names, a line each.
func (a *adminQueries) poolNames(ctx context.Context, dst []byte) ([]byte, error) {
	for _, p := range a.pools(ctx) {
		dst = append(append(dst, p.Name...), '\n')
	}
	return dst, nil
}

// poolMembers appends the indices of a pool's OSTs, a line each; status.NoData if there is no such pool.
func (a *adminQueries) poolMembers(ctx context.Context, name string, dst []byte) ([]byte, error) {
	for _, p := range a.pools(ctx) {
		if p.Name != name {
			continue
		}
		for _, index := range p.OSTs {
			dst = append(strconv.AppendUint(dst, uint64(index), 10), '\n')
		}
		return dst, nil
	}
	return dst, status.NoData
}
