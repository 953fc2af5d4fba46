package client

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
)

// swapLayouts exchanges the data of a file and another one as virtual.LayoutSwap says.
func (c *Client) swapLayouts(ctx context.Context, who *mdc.Caller, f fid.FID, value []byte) error {
	other, version, check := strings.Cut(string(value), " ")
	s := mdc.Swap{A: f, Check: check}
	var err error
	if s.B, err = fid.Parse(other); err == nil && check {
		s.Version, err = strconv.ParseUint(version, 10, 64)
	}
	if err != nil {
		return status.Errorf(status.Invalid, "client: exchange %v with %.100q: %v", f, value, err)
	}
	files := []fid.FID{s.A, s.B}
	slices.SortFunc(files, fid.FID.Compare) // Two who exchange the same files must not wait for each other.
	asks := *who
	asks.Groups = slices.Clone(who.Groups)
	return c.relaying(ctx, slices.Compact(files), func(ctx context.Context) error {
		e := c.entry()
		defer c.putEntry(e)
		err := c.mdts.Of(f).MDC.SwapLayouts(ctx, &asks, &s, e)
		if status.Of(err) == status.Again { // setxattr(2) would make "operation not supported" of it
			return fmt.Errorf("%w: %w", status.Busy, err)
		}
		return err
	})
}
