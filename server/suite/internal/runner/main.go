package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// outputDir gets the test binaries, and a directory of logs for each tier or part.
const outputDir = "bin/test"

type options struct {
	tier, part, only string
	list, count      bool
	repeat           int
	slots            map[class]int
}

func main() {
	var o options
	flag.StringVar(&o.tier, "tier", "test", "the `tier` to run: test, ci, full or soak")
	flag.StringVar(&o.part, "part", "", "the `part` of the tier soak to run (default: one after the other)")
	flag.StringVar(&o.only, "only", "", "run the jobs whose title, \"stage package name\", matches this `pattern`")
	flag.BoolVar(&o.list, "list", false, "print the jobs and their tests, and run nothing")
	flag.BoolVar(&o.count, "count", false, "print how many tests each tier and part has, and run nothing")
	flag.IntVar(&o.repeat, "repeat", 1, "run each job so many times, to find flaky tests")
	busy := flag.Int("busy", runtime.NumCPU()+1, "number of busy jobs at a time; a job never computes all the time")
	waits := flag.Int("waits", 4, "number of waiting jobs at a time")
	background := flag.Int("background", 3, "number of static checks and virtual machines at a time")
	flag.Bool("v", false, "has no effect: the logs in "+outputDir+" always have every test's messages and time")
	flag.Parse()
	o.slots = map[class]int{classBusy: *busy, classHost: *busy, classWaits: *waits, classBackground: *background, classAlone: 1}
	if min(*busy, *waits, *background, o.repeat) < 1 {
		fmt.Fprintln(os.Stderr, "runner: -busy, -waits, -background and -repeat must be 1 at least")
		os.Exit(2)
	}
	if err := run(o); err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		os.Exit(1)
	}
}

// load reads the tests and the schedule of the module in root.
func load(root string) ([]testPackage, *schedule, error) {
	text, err := os.ReadFile(filepath.Join(root, ".ci/schedule"))
	if err != nil {
		return nil, nil, err
	}
	s, err := parseSchedule(string(text))
	if err != nil {
		return nil, nil, err
	}
	all, err := readPackages(root)
	if err != nil {
		return nil, nil, err
	}
	return all, s, s.verify(all)
}

// batch is a tier, or a part of the tier soak.
type batch struct {
	name string
	soak bool
	jobs []job
}

func run(o options) error {
	all, s, err := load(".")
	if err != nil {
		return err
	}
	if o.count {
		printCounts(all, s)
		return nil
	}
	batches, err := chooseBatches(all, s, o)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var errs []error
	for _, b := range batches {
		if o.list {
			printJobs(b)
		} else if ctx.Err() == nil {
			errs = append(errs, runBatch(ctx, b, o))
		}
	}
	return errors.Join(append(errs, ctx.Err())...)
}

func chooseBatches(all []testPackage, s *schedule, o options) ([]batch, error) {
	only, err := regexp.Compile(o.only)
	if err != nil {
		return nil, err
	}
	in, ok := parseTier(o.tier)
	if !ok {
		return nil, fmt.Errorf("no tier %q: the tiers are %s", o.tier, strings.Join(tierNames[:], ", "))
	}
	parts := s.partNames()
	if o.part != "" {
		if in != tierSoak || !slices.Contains(parts, o.part) {
			return nil, fmt.Errorf("the tier %s has no part %q: soak has %s, and make soak also has simulation", in, o.part, strings.Join(parts, ", "))
		}
		parts = []string{o.part}
	}
	var batches []batch
	add := func(name string, jobs []job) {
		jobs = slices.DeleteFunc(jobs, func(j job) bool { return !only.MatchString(j.title()) })
		if len(jobs) > 0 {
			batches = append(batches, batch{name: name, soak: in == tierSoak, jobs: jobs})
		}
	}
	if in == tierSoak {
		for _, part := range parts {
			add("soak-"+part, s.planSoak(all, part))
		}
	} else {
		add(in.String(), s.plan(all, in))
	}
	if len(batches) == 0 {
		return nil, fmt.Errorf("no job of the tier %s matches %q", in, o.only)
	}
	return batches, nil
}

// runBatch runs the jobs of a batch, and prints the sum of their results and times.
func runBatch(ctx context.Context, b batch, o options) (err error) {
	began := time.Now()
	r := newRunner(filepath.Join(outputDir, b.name))
	if err := errors.Join(os.RemoveAll(r.logDir), os.MkdirAll(r.logDir, 0o755)); err != nil {
		return err
	}
	if !b.soak { // The full sizes may not fit into memory.
		if dir, unmount, mountErr := mountScratch(); mountErr != nil {
			fmt.Printf("runner: no scratch file system (%v): tests of health need %s to be less than 85 %% full\n", mountErr, r.tempDir)
		} else {
			r.tempDir = dir
			defer func() { err = errors.Join(err, unmount()) }()
		}
	}
	for round := range o.repeat {
		r.runAll(ctx, b.jobs, o.slots, round)
	}

	for _, line := range r.known {
		fmt.Println(knownFailure, line)
	}
	fmt.Printf("tier %s: %v\n", b.name, r.counts)
	total := r.spent.tests + r.spent.builds + r.spent.checks
	fmt.Printf("tier %s took %.0f s, and %.0f processor seconds: %.0f for tests, %.0f to build them, %.0f for checks\n", b.name,
		time.Since(began).Seconds(), total.Seconds(), r.spent.tests.Seconds(), r.spent.builds.Seconds(), r.spent.checks.Seconds())
	if r.counts[failed] > 0 {
		return fmt.Errorf("the tier %s has failed; its logs are in %s", b.name, r.logDir)
	}
	return nil
}

func printJobs(b batch) {
	for _, j := range b.jobs {
		fmt.Printf("%s\t%s\t%s\t%s\n", b.name, j.class, j.title(), strings.Join(j.tests, " "))
	}
}

// printCounts prints how many tests each tier runs, and for how many it is the first.
func printCounts(all []testPackage, s *schedule) {
	first := map[tier]int{}
	for _, p := range all {
		for _, t := range p.tests {
			first[s.firstTier(t)]++
		}
	}
	fmt.Printf("%-24s %6s %11s\n", "tier", "tests", "first here")
	for _, in := range []tier{tierTest, tierCI, tierFull} {
		fmt.Printf("%-24s %6d %11d\n", in, countTests(s.plan(all, in)), first[in])
	}
	var soak []job
	var parts strings.Builder
	for _, part := range s.partNames() {
		jobs := s.planSoak(all, part)
		soak = append(soak, jobs...)
		fmt.Fprintf(&parts, "%-24s %6d\n", "  PART="+part, countTests(jobs))
	}
	fmt.Printf("%-24s %6d %11d\n%s", tierSoak, countTests(soak), first[tierSoak], &parts)
}
