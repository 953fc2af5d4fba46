package bench

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/ui/cli"
	"github.com/strakefs/strake/ui/lfs"
	"github.com/strakefs/strake/ui/nodes"
	node "github.com/strakefs/strake/ui/process"
)

// TestMain lets the test binary be what the product's binary is asked for here: servers and clients, lfs, a rank, its version.
func TestMain(m *testing.M) {
	// A client's child must never run the tests: each of their clients would start another.
	watcher := os.Args[0] == "fuse-watch"
	if !watcher && (len(os.Args) < 2 || strings.HasPrefix(os.Args[1], "-test.")) {
		os.Exit(m.Run())
	}
	os.Exit(cli.Main(cli.Deps{
		Args: os.Args, Environ: os.Environ(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Version: "under test",
		Start: func(ctx context.Context, cfg config.Config, log *slog.Logger) (cli.Node, error) {
			return node.Start(ctx, cfg, "under test", log)
		},
		Tools: []*cobra.Command{NewCommand(), lfs.NewCommand(), nodes.NewTokenCommand()},
	}))
}

func TestWorkloadsDoWhatTheyCount(t *testing.T) {
	ctx, dir := context.Background(), t.TempDir()
	rate, err := CreateMany(ctx, dir, 100)
	if err != nil || rate.Count != 100 || rate.Elapsed <= 0 {
		t.Errorf("CreateMany: %+v, %v", rate, err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "createmany-*", "f*")); err != nil || len(left) != 100 {
		t.Errorf("CreateMany leaves %v (%v)", left, err)
	}
	path := filepath.Join(dir, "f")
	const length = 5<<20 + 12345
	written, synced, err := StreamWrite(ctx, path, length)
	if err != nil || written.Count != length || synced.Count != length || synced.Elapsed < written.Elapsed {
		t.Errorf("StreamWrite: %+v, %+v, %v", written, synced, err)
	}
	if st, err := os.Stat(path); err != nil || st.Size() != length {
		t.Errorf("StreamWrite left %v, %v", st, err)
	}
	if read, err := StreamRead(ctx, path); err != nil || read.Count != length {
		t.Errorf("StreamRead: %+v, %v", read, err)
	}
	if random, err := RandomRead(ctx, path, 50, 1); err != nil || random.Count != 50 {
		t.Errorf("RandomRead: %+v, %v", random, err)
	}
	if stats, err := StatCached(ctx, dir, 2*StatFiles+1); err != nil || stats.Count != 2*StatFiles+1 || stats.Elapsed <= 0 {
		t.Errorf("StatCached: %+v, %v", stats, err)
	}
	small := filepath.Join(dir, "small")
	if rate, err := SmallWrite(ctx, small, 3); err != nil || rate.Count != 3 {
		t.Errorf("SmallWrite: %+v, %v", rate, err)
	}
	if st, err := os.Stat(small); err != nil || st.Size() != 3*SmallBlock {
		t.Errorf("SmallWrite left %v, %v", st, err)
	}
	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	if _, err := CreateMany(cancelled, dir, 10); err == nil {
		t.Error("CreateMany goes on after its context ended")
	}
	if _, err := StatCached(cancelled, dir, 10); err == nil {
		t.Error("StatCached goes on after its context ended")
	}
	if _, _, err := StreamWrite(cancelled, path, length); err == nil {
		t.Error("StreamWrite goes on after its context ended")
	}
	if err := os.WriteFile(path, []byte("short"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := RandomRead(ctx, path, 1, 1); err == nil {
		t.Error("RandomRead of a file without a block")
	}
}

func TestMedian(t *testing.T) {
	for _, c := range []struct {
		values []float64
		want   float64
	}{{nil, 0}, {[]float64{3}, 3}, {[]float64{9, 1, 5}, 5}, {[]float64{4, 1, 3, 2}, 2.5}} {
		if got := median(c.values); got != c.want {
			t.Errorf("median(%v) = %v, want %v", c.values, got, c.want)
		}
	}
}

func BenchmarkCreateMany(b *testing.B) {
	b.ReportAllocs()
	if _, err := CreateMany(context.Background(), b.TempDir(), b.N); err != nil {
		b.Fatal(err)
	}
}
