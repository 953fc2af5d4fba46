package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// jobTimeout ends a job that hangs, with the stacks of its goroutines.
const jobTimeout = 15 * time.Minute

// outputDir gets the test binaries and the log of each job.
const outputDir = "bin/test"

// lessCollecting trades memory for processor time, where no test measures memory.
const lessCollecting = "GOGC=400"

type runner struct {
	verbose bool
	tempDir string // TMPDIR of the jobs

	mu             sync.Mutex
	passed, failed int // guarded by mu
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	var r runner
	only := flag.String("only", "", "run the jobs whose title, \"stage package name\", matches this `pattern`")
	busy := flag.Int("busy", runtime.NumCPU()+1, "number of busy jobs at a time; a job never computes all the time")
	waits := flag.Int("waits", 4, "number of waiting jobs at a time")
	flag.BoolVar(&r.verbose, "v", false, "write every test's messages and time to the logs in "+outputDir)
	flag.Parse()
	if *busy < 1 || *waits < 1 {
		return errors.New("-busy and -waits must be 1 at least")
	}
	jobs, err := chooseJobs(*only)
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(outputDir), os.MkdirAll(outputDir, 0o755)); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	r.tempDir = os.TempDir()
	if dir, unmount, mountErr := mountScratch(); mountErr != nil {
		fmt.Printf("runner: no scratch file system (%v): tests of health need %s to be less than 85 %% full\n", mountErr, r.tempDir)
	} else {
		r.tempDir = dir
		defer func() { err = errors.Join(err, unmount()) }()
	}

	var together sync.WaitGroup
	together.Go(func() { r.runClass(ctx, jobs, classBusy, *busy) })
	together.Go(func() { r.runClass(ctx, jobs, classWaits, *waits) })
	together.Wait()
	r.runClass(ctx, jobs, classHost, *busy)
	r.runClass(ctx, jobs, classAlone, 1)

	fmt.Printf("jobs: %d passed, %d failed\n", r.passed, r.failed)
	if r.passed != len(jobs) {
		return fmt.Errorf("%d of %d jobs have not passed; their logs are in %s", len(jobs)-r.passed, len(jobs), outputDir)
	}
	return nil
}

func chooseJobs(pattern string) ([]job, error) {
	only, err := regexp.Compile(pattern)
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(".ci/schedule")
	if err != nil {
		return nil, err
	}
	s, err := parseSchedule(string(text))
	if err != nil {
		return nil, err
	}
	all, err := readSources()
	if err != nil {
		return nil, err
	}
	jobs, err := plan(all, s)
	if err != nil {
		return nil, err
	}
	if jobs = slices.DeleteFunc(jobs, func(j job) bool { return !only.MatchString(j.title()) }); len(jobs) == 0 {
		return nil, fmt.Errorf("no job matches %q", pattern)
	}
	return jobs, nil
}

// runClass runs the jobs of one class in order, so many at a time, and returns when all have ended.
func (r *runner) runClass(ctx context.Context, jobs []job, c class, slots int) {
	var running sync.WaitGroup
	taken := make(chan struct{}, slots)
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
			r.runJob(ctx, j)
		})
	}
	running.Wait()
}

// runJob builds the job's binary if no other job has, runs it, and reports.
func (r *runner) runJob(ctx context.Context, j job) {
	var cpu time.Duration
	log := filepath.Join(outputDir, fileName(j.title())+".log")
	j.once.Do(func() { j.err = j.build(ctx) })
	began, err := time.Now(), j.err
	if err == nil {
		cpu, err = r.execute(ctx, j, log)
	}
	times := fmt.Sprintf("%.1fs\t(cpu %.1fs)", time.Since(began).Seconds(), cpu.Seconds())

	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.passed++
		fmt.Printf("ok  \t%s\t%s\n", j.title(), times)
		return
	}
	r.failed++
	text, _ := os.ReadFile(log) // There is none after a failed build.
	fmt.Printf("--- FAIL: %s: %v\n%sFAIL\t%s\t%s\n", j.title(), err, text, j.title(), times)
}

// execute runs a job with its output in the file log, and returns the CPU time of the process and its children.
func (r *runner) execute(ctx context.Context, j job, log string) (time.Duration, error) {
	out, err := os.Create(log)
	if err != nil {
		return 0, err
	}
	defer out.Close()
	path, err := filepath.Abs(j.path())
	if err != nil {
		return 0, err
	}
	cmd := exec.CommandContext(ctx, path, "-test.paniconexit0", "-test.timeout="+jobTimeout.String(), fmt.Sprint("-test.v=", r.verbose),
		"-test.short", "-test.run="+exactly(j.run), "-test.skip="+exactly(j.skip))
	cmd.Dir, cmd.Stdout, cmd.Stderr = j.pkg, out, out
	// By default a process under the race detector sleeps for a second at its exit, and some tests start many.
	cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"), "TMPDIR="+r.tempDir)
	if j.stage == stageRace {
		cmd.Env = append(cmd.Env, lessCollecting)
	}
	err = cmd.Run()
	if cmd.ProcessState == nil {
		return 0, err
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), err
}

// build compiles the test binary. With -trimpath the build cache serves every checkout, and without cgo it shares packages with make build.
func (b *binary) build(ctx context.Context) error {
	race, cgo := "-race=false", "CGO_ENABLED=0"
	if b.stage == stageRace {
		race, cgo = "-race=true", "CGO_ENABLED=1"
	}
	cmd := exec.CommandContext(ctx, "go", "test", "-c", race, "-trimpath", "-vet=off", "-ldflags=-s -w", "-o", b.path(), "./"+b.pkg)
	cmd.Env = append(os.Environ(), cgo, lessCollecting)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build: %w\n%s", err, out)
	}
	return nil
}

func (b *binary) path() string {
	return filepath.Join(outputDir, fileName(string(b.stage)+" "+b.pkg)+".test")
}

func (j job) title() string {
	return strings.TrimSpace(fmt.Sprintf("%s %s %s", j.stage, j.pkg, j.name))
}

func fileName(title string) string { return strings.NewReplacer(" ", "-", "/", "-").Replace(title) }

// exactly returns the pattern that matches these tests and no others; for none it is empty, which go test takes as no pattern.
func exactly(tests []string) string {
	if len(tests) == 0 {
		return ""
	}
	return "^(" + strings.Join(tests, "|") + ")$"
}
