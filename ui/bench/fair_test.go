package bench

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
)

// BenchmarkShareOfMDT has two users list a directory on an MDS process, one from a single client and one from eight. A listing costs the MDS far
// more than its client, so the queue forms at the MDS. With GOMAXPROCS below the number of cores, the clients have processors of their own.
func BenchmarkShareOfMDT(b *testing.B) {
	ctx := context.WithValue(b.Context(), tlsKey{}, true)
	_, err := trial{dir: b.TempDir()}.run(ctx, func(s *system) error {
		c, err := newCrowd(ctx, s)
		if err != nil {
			return err
		}
		defer c.close()
		clients, err := c.grow(ctx, 9)
		if err != nil {
			return err
		}
		dir, err := clients[0].fill(ctx, "d", 300, new(atomic.Int64))
		if err != nil {
			return err
		}
		var pages [2]atomic.Int64
		var all errgroup.Group
		end := time.Now().Add(3 * time.Second)
		for i, client := range clients {
			user := min(i, 1)
			client.who.UID = uint32(1000 + user)
			for range 16 { // A mount has so many in flight.
				all.Go(func() error { return listUntil(ctx, client, dir, end, &pages[user]) })
			}
		}
		err = all.Wait()
		total := float64(pages[0].Load() + pages[1].Load())
		b.ReportMetric(total/3, "listings/s")
		b.ReportMetric(float64(pages[0].Load())/total, "share")
		return err
	})
	if err != nil {
		b.Fatal(err)
	}
}

func listUntil(ctx context.Context, c *simClient, dir fid.FID, end time.Time, pages *atomic.Int64) error {
	buf := make([]byte, 128<<10)
	for time.Now().Before(end) {
		page := mdc.Page{Buf: buf, Plus: true}
		if err := c.mdc.Readdir(ctx, &c.who, dir, &page); err != nil {
			return err
		}
		c.mdc.EndPage(&page)
		pages.Add(1)
	}
	return nil
}
