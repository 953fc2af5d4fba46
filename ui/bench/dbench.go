package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
)

// The run of dbench that LU-3966 has figures of.
const (
	dbenchProcesses = "8"
	dbenchSeconds   = "30"
)

// dbenchRun is what dbench says of one run.
type dbenchRun struct {
	Throughput float64 `json:"mb_per_second"`
	MaxLatency float64 `json:"max_latency_ms"`
}

// dbenchPair is one run without accounting and limits and one with them.
type dbenchPair struct {
	Off dbenchRun `json:"off"`
	On  dbenchRun `json:"on"`
}

// dbenchReport is the part of dbench in the report.
type dbenchReport struct {
	Pairs []dbenchPair `json:"pairs"`
	Ratio interval     `json:"throughput_ratio"` // on/off, the median of the pairs' ratios
}

func dbenchReportOf(pairs []dbenchPair, seed uint64) *dbenchReport {
	if len(pairs) == 0 {
		return nil
	}
	var on, off []float64
	for _, p := range pairs {
		on, off = append(on, p.On.Throughput), append(off, p.Off.Throughput)
	}
	return &dbenchReport{Pairs: pairs, Ratio: pairedRatio(on, off, seed)}
}

func (r *dbenchReport) print(w io.Writer) error {
	fmt.Fprintf(w, "dbench -t %s %s by the same user, quota off and on:\n", dbenchSeconds, dbenchProcesses)
	for _, p := range r.Pairs {
		fmt.Fprintf(w, "  off %s MB/s, at most %s ms; on %s MB/s, at most %s ms\n",
			number(p.Off.Throughput), number(p.Off.MaxLatency), number(p.On.Throughput), number(p.On.MaxLatency))
	}
	_, err := fmt.Fprintf(w, "  throughput ratio %v\n", r.Ratio)
	return err
}

// dbenches runs the pairs; which of a pair comes first is random.
func (o quotaOptions) dbenches(ctx context.Context, f *quotaField) ([]dbenchPair, error) {
	pairs := make([]dbenchPair, o.dbench)
	random := rand.New(rand.NewPCG(o.seed, 1))
	err := schedule{order: shuffled(2, random), while: upTo(len(pairs))}.run(func(round, arm int) (err error) {
		w, into := quotaOff, &pairs[round].Off
		if arm == armOurs {
			w, into = quotaOn, &pairs[round].On
		}
		if *into, err = f.dbench(ctx, w); err != nil {
			return fmt.Errorf("dbench, quota %s: %w", w, err)
		}
		return nil
	})
	if err != nil || len(pairs) == 0 {
		return nil, err
	}
	return pairs, f.even(ctx)
}

// dbench runs it once, as the ordinary user in a folder of its own. Without accounting there are no limits either.
func (f *quotaField) dbench(ctx context.Context, w way) (run dbenchRun, err error) {
	if err := errors.Join(f.turn(ctx, w), f.limit(ctx, w != quotaOff)); err != nil {
		return run, err
	}
	folder := filepath.Join(f.top.Name(), "dbench")
	if err := errors.Join(os.Mkdir(folder, 0o755), os.Chown(folder, ordinary, ordinary)); err != nil {
		return run, fmt.Errorf("bench: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(folder), f.commit()) }()
	dir, err := os.Open(folder)
	if err != nil {
		return run, fmt.Errorf("bench: %w", err)
	}
	defer dir.Close()
	if err := f.commit(); err != nil {
		return run, err
	}
	// By its descriptor: what lies above the mount may be closed to the ordinary user.
	cmd := exec.CommandContext(ctx, "dbench", "-t", dbenchSeconds, "-D", "/proc/self/fd/3", dbenchProcesses)
	cmd.ExtraFiles = []*os.File{dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: ordinary, Gid: ordinary}, Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // its children too
	out, err := cmd.CombinedOutput()
	if err != nil {
		return run, fmt.Errorf("bench: dbench: %w: %s", err, strings.TrimSpace(string(out[max(0, len(out)-500):])))
	}
	return parseDbench(string(out))
}

// dbenchLast is the last line of dbench's output.
var dbenchLast = regexp.MustCompile(`(?m)^Throughput ([0-9.]+) MB/sec .*max_latency=([0-9.]+) ms`)

// errDbench is an output that does not say what a run has reached.
var errDbench = errors.New("dbench gives no throughput")

func parseDbench(out string) (run dbenchRun, err error) {
	m := dbenchLast.FindStringSubmatch(out)
	if m == nil {
		return run, fmt.Errorf("bench: %w: %q", errDbench, out[max(0, len(out)-500):])
	}
	run.Throughput, err = strconv.ParseFloat(m[1], 64)
	if err == nil {
		run.MaxLatency, err = strconv.ParseFloat(m[2], 64)
	}
	if err != nil {
		return run, fmt.Errorf("bench: dbench: %w", err)
	}
	return run, nil
}
