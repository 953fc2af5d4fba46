package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// The timeouts end a job that hangs, with the stacks of its goroutines.
const (
	shortTimeout = time.Hour // Beside the virtual machines of tier full, a job may get a tenth of a processor.
	fullTimeout  = 3 * time.Hour
)

// lessCollecting trades memory for processor time, where no test measures memory.
const lessCollecting = "GOGC=400"

// processorTime is what processes and their children have used.
type processorTime struct{ tests, builds, checks time.Duration }

// runner runs the jobs of one batch.
type runner struct {
	logDir  string
	tempDir string // TMPDIR of the tests

	mu     sync.Mutex
	builds map[string]func() error // guarded by mu; by the path of the binary
	counts tally                   // guarded by mu
	known  []string                // guarded by mu; the known failures
	spent  processorTime           // guarded by mu
}

func newRunner(logDir string) *runner {
	return &runner{logDir: logDir, tempDir: os.TempDir(), builds: map[string]func() error{}, counts: tally{}}
}

// runAll runs each job once, when its class allows. round tells the logs of repeated runs apart.
func (r *runner) runAll(ctx context.Context, jobs []job, slots map[class]int, round int) {
	runClass := func(c class) {
		var running sync.WaitGroup
		taken := make(chan struct{}, slots[c])
		for _, j := range jobs {
			if j.class != c {
				continue
			}
			taken <- struct{}{}
			if ctx.Err() != nil {
				break
			}
			running.Go(func() {
				defer func() { <-taken }()
				r.runJob(ctx, j, round)
			})
		}
		running.Wait()
	}
	var background, waiting sync.WaitGroup
	background.Go(func() { runClass(classBackground) })
	waiting.Go(func() { runClass(classWaits) })
	runClass(classBusy)
	waiting.Wait()
	runClass(classHost)
	background.Wait()
	runClass(classAlone)
}

// runJob builds the job's binary if no other job has, runs it, and reports.
func (r *runner) runJob(ctx context.Context, j job, round int) {
	log := filepath.Join(r.logDir, fileName(j.title()))
	if round > 0 {
		log += fmt.Sprint(".", round+1)
	}
	var output string
	var cpu time.Duration
	cmd, err := r.command(ctx, j)
	began := time.Now()
	if err == nil {
		output, err = runWithLog(cmd, log+".log")
		cpu = cpuOf(cmd)
	}
	times := fmt.Sprintf("%.1fs\t(cpu %.1fs)", time.Since(began).Seconds(), cpu.Seconds())
	tr := parseTranscript(output)
	counts, err := tr.judge(j, err)

	r.mu.Lock()
	defer r.mu.Unlock()
	for o, n := range counts {
		r.counts[o] += n
	}
	r.known = append(r.known, tr.knownFailures()...)
	if j.stage == stageCheck {
		r.spent.checks += cpu
	} else {
		r.spent.tests += cpu
	}
	switch {
	case err != nil:
		fmt.Printf("--- FAIL: %s: %v\n%sFAIL\t%s\t%s\n", j.title(), err, tr.text(), j.title(), times)
	case counts[failedAsKnown] > 0:
		fmt.Printf("known\t%s\t%s\n", j.title(), times)
	case counts[passed] == 0:
		fmt.Printf("skip\t%s\t%s\n", j.title(), times)
	default:
		fmt.Printf("ok  \t%s\t%s\n", j.title(), times)
	}
}

// command returns the process of a job, ready to start.
func (r *runner) command(ctx context.Context, j job) (*exec.Cmd, error) {
	if j.stage == stageCheck {
		return exec.CommandContext(ctx, "make", "--no-print-directory", j.name), nil
	}
	path, err := r.binary(ctx, j.pkg, j.stage == stageRace)
	if err != nil {
		return nil, err
	}
	args := []string{"-test.paniconexit0", "-test.v=test2json"}
	if j.full {
		args = append(args, "-test.timeout="+fullTimeout.String())
	} else {
		args = append(args, "-test.timeout="+shortTimeout.String(), "-test.short")
	}
	if j.skip == nil {
		args = append(args, "-test.run="+exactly(j.tests))
	} else {
		args = append(args, "-test.skip="+exactly(j.skip))
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Dir = j.pkg
	// By default a process under the race detector sleeps for a second at its exit, and some tests start many.
	cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"), "TMPDIR="+r.tempDir)
	cmd.Env = append(cmd.Env, j.env...)
	if j.stage == stageRace {
		cmd.Env = append(cmd.Env, lessCollecting)
	}
	if j.stage == stageSoak && os.Getenv("STRAKE_SUITE_KEEP") == "" { // A failure of a long run is hard to repeat.
		keep, err := filepath.Abs(filepath.Join(r.logDir, "kept"))
		if err != nil {
			return nil, err
		}
		cmd.Env = append(cmd.Env, "STRAKE_SUITE_KEEP="+keep)
	}
	return cmd, nil
}

// runWithLog runs a command with its output in a file, and returns the output. The file can be read meanwhile, and loses its markers
// at the end.
func runWithLog(cmd *exec.Cmd, log string) (string, error) {
	file, err := os.Create(log)
	if err != nil {
		return "", err
	}
	defer file.Close()
	cmd.Stdout = file
	cmd.Stderr = file
	runErr := cmd.Run()
	output, err := os.ReadFile(log)
	if err == nil {
		err = os.WriteFile(log, []byte(strings.ReplaceAll(string(output), marker, "")), 0o644)
	}
	return string(output), errors.Join(runErr, err)
}

// binary returns the absolute path of a package's test binary, which the first caller builds while the others wait.
func (r *runner) binary(ctx context.Context, pkg string, race bool) (string, error) {
	name := fileName(pkg) + ".test"
	if race {
		name = "race-" + name
	}
	path, err := filepath.Abs(filepath.Join(outputDir, name))
	if err != nil {
		return "", err
	}
	r.mu.Lock()
	build := r.builds[path]
	if build == nil {
		build = sync.OnceValue(func() error { return r.build(ctx, pkg, race, path) })
		r.builds[path] = build
	}
	r.mu.Unlock()
	return path, build()
}

// build compiles a test binary. With -trimpath the build cache serves every checkout, and without cgo it shares packages with make build.
func (r *runner) build(ctx context.Context, pkg string, race bool, path string) error {
	cgo := "CGO_ENABLED=0"
	if race {
		cgo = "CGO_ENABLED=1"
	}
	cmd := exec.CommandContext(ctx, "go", "test", "-c", fmt.Sprint("-race=", race), "-trimpath", "-buildvcs=false", "-vet=off",
		"-ldflags=-s -w", "-o", path, "./"+pkg)
	cmd.Env = append(os.Environ(), cgo, lessCollecting)
	out, err := cmd.CombinedOutput()
	r.mu.Lock()
	r.spent.builds += cpuOf(cmd)
	r.mu.Unlock()
	if err != nil {
		return fmt.Errorf("build: %w\n%s", err, out)
	}
	return nil
}

// cpuOf returns the processor time of a command that has ended, with that of its children.
func cpuOf(cmd *exec.Cmd) time.Duration {
	if cmd.ProcessState == nil {
		return 0
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}

func fileName(title string) string {
	if title == "." {
		return "root"
	}
	return strings.NewReplacer(" .", "-root", " ", "-", "/", "-").Replace(title)
}

// exactly returns the pattern that matches these tests and no others; for none it is empty, which go test takes as no pattern.
func exactly(tests []string) string {
	if len(tests) == 0 {
		return ""
	}
	return "^(" + strings.Join(tests, "|") + ")$"
}
