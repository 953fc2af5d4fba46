package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/strakefs/strake/ui/bench/load"
)

// Rate is what a workload has done in how long.
type Rate = load.Rate

// Sizes of the workloads of a single task.
const (
	StreamBlock = 1 << 20 // bytes of one streaming read or write
	SmallBlock  = 4096    // bytes of one write of SmallWrite
	RandomBlock = 4096    // bytes of one read of RandomRead
	StatFiles   = 1000    // files that StatCached goes round
)

// CreateMany creates count empty files in a fresh folder below dir. The files stay: for seconds after thousands were removed ext4 searches longer for a
// free inode, and whoever creates files on that disk next would pay for it.
func CreateMany(ctx context.Context, dir string, count int) (Rate, error) {
	folder, err := os.MkdirTemp(dir, "createmany-")
	if err != nil {
		return Rate{}, fmt.Errorf("bench: createmany: %w", err)
	}
	return load.Files{Dir: folder, Count: count}.Run(ctx, load.Create)
}

// StatCached makes StatFiles empty files in a fresh folder below dir, stats each once, and measures count further stats that go round them. Nothing
// changes the files meanwhile, so that a file system may answer from what it remembers. The files stay, as those of CreateMany.
func StatCached(ctx context.Context, dir string, count int) (Rate, error) {
	folder, err := os.MkdirTemp(dir, "stat-")
	if err != nil {
		return Rate{}, fmt.Errorf("bench: stat: %w", err)
	}
	files := load.Files{Dir: folder, Count: StatFiles}
	for _, op := range []load.Op{load.Create, load.Stat} {
		if _, err := files.Run(ctx, op); err != nil {
			return Rate{}, err
		}
	}
	var sum Rate
	for ; count > 0; count -= StatFiles {
		files.Count = min(count, StatFiles)
		rate, err := files.Run(ctx, load.Stat)
		if err != nil {
			return Rate{}, err
		}
		sum = Rate{Count: sum.Count + rate.Count, Elapsed: sum.Elapsed + rate.Elapsed}
	}
	return sum, nil
}

// StreamWrite writes length bytes to path, which is made where it is missing. It returns two rates: of open, writes and close; and of the same with an
// fsync after it.
func StreamWrite(ctx context.Context, path string, length int64) (written, synced Rate, err error) {
	if written, err = load.OneFile(path, length, StreamBlock).Write(ctx); err != nil {
		return Rate{}, Rate{}, err
	}
	began := time.Now()
	err = syncFile(path)
	return written, Rate{Count: length, Elapsed: written.Elapsed + time.Since(began)}, err
}

// SmallWrite writes count blocks to path, one behind the other and without an fsync, and counts them.
func SmallWrite(ctx context.Context, path string, count int) (Rate, error) {
	rate, err := load.OneFile(path, int64(count)*SmallBlock, SmallBlock).Write(ctx)
	rate.Count /= SmallBlock
	return rate, err
}

func syncFile(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// StreamRead drops the mount's pages of path and reads it to its end. Count is the bytes read.
func StreamRead(ctx context.Context, path string) (Rate, error) {
	info, err := os.Stat(path)
	if err != nil {
		return Rate{}, err
	}
	return load.OneFile(path, info.Size(), StreamBlock).Read(ctx)
}

// RandomRead reads count blocks of path by O_DIRECT, one after the other, at offsets that seed decides.
func RandomRead(ctx context.Context, path string, count int, seed uint64) (Rate, error) {
	info, err := os.Stat(path)
	if err != nil {
		return Rate{}, err
	}
	file := load.OneFile(path, info.Size(), RandomBlock)
	file.Direct = true
	return load.Random{Files: file, Count: int64(count), Seed: seed}.Read(ctx)
}
