package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

type stage string

const (
	// stageRace is every test outside the suite, under the race detector.
	stageRace stage = "race"
	// stageMemory repeats without the race detector the tests that measure memory, since the detector allocates and changes sizes,
	// and the few that it would slow down by minutes.
	stageMemory stage = "memory"
	// stageSuite is the suite on real mounts, without the race detector.
	stageSuite stage = "suite"
)

const suitePackage = "server/suite"

// instruments are the packages that only measure or test the product. They take minutes under the race detector, so all their tests are of
// stageMemory; make soak runs them under the detector.
func instruments() []string { return []string{"ui/bench", "server/forgetfs"} }

type class string

const (
	// classBusy jobs compute. It is the class of everything that the schedule does not name.
	classBusy class = "busy"
	// classWaits jobs mostly wait for timeouts, and have slots of their own beside the busy ones.
	classWaits class = "waits"
	// classPlain tests are busy ones that run in stageMemory instead of stageRace.
	classPlain class = "plain"
	// classHost jobs flush or drop the caches of the whole host, which would falsify other tests. They run together, after those above.
	classHost class = "host"
	// classAlone jobs measure time, and run last, one at a time.
	classAlone class = "alone"
	// classSoak tests are long ones that get no job: only make soak runs them.
	classSoak class = "soak"
)

var (
	// testFunc matches a top-level test, whole, in a file that gofmt has formatted. Group 1 is its name.
	testFunc = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\((?:\w+ \*testing\.[TF])?\) \{(?:.*\}$|(?s:.*?)^\}$)`)
	// measuresMemory matches a test that has "alloc" in its name or asks whether the race detector is on.
	measuresMemory = regexp.MustCompile(`(?i)\Afunc \w*alloc|race(On|Enabled)\b`)
)

// binary is the test binary of one package in one stage.
type binary struct {
	stage stage
	pkg   string // relative to the module's root

	once sync.Once
	err  error // of the build
}

// job is one process of a test binary.
type job struct {
	*binary
	name  string // for the report; empty for a whole package
	class class
	rank  int      // jobs start in the order of their ranks
	run   []string // the tests to run; nil for all but those in skip
	skip  []string
}

// entry is one line of the schedule.
type entry struct {
	class class
	rank  int
}

// schedule holds entries by "package" or "package Test".
type schedule map[string]entry

func parseSchedule(text string) (schedule, error) {
	s := schedule{}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if len(words) < 2 || len(words) > 3 || !slices.Contains([]class{classBusy, classPlain, classWaits, classHost, classAlone, classSoak}, class(words[0])) {
			return nil, fmt.Errorf("schedule: %q: want busy, plain, waits, host, alone or soak, a package, and optionally a test", line)
		}
		key := strings.Join(words[1:], " ")
		if c := class(words[0]); (c == classPlain || c == classSoak) && len(words) != 3 {
			return nil, fmt.Errorf("schedule: %q: %s needs a test", line, c)
		}
		if _, twice := s[key]; twice {
			return nil, fmt.Errorf("schedule: %s is named twice", key)
		}
		s[key] = entry{class: class(words[0]), rank: len(s)}
	}
	return s, nil
}

// lookUp returns the entry of key, or that of a busy job that starts after all named ones.
func (s schedule) lookUp(key string) entry {
	if e, ok := s[key]; ok {
		return e
	}
	return entry{class: classBusy, rank: len(s)}
}

// sources holds the text of test files by package and file name.
type sources map[string]map[string]string

// readSources reads the test files of the module, as a build without the race detector sees them.
func readSources() (sources, error) {
	cmd := exec.Command("go", "list", "-json=ImportPath,Module,Dir,TestGoFiles,XTestGoFiles", "./...")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	all := sources{}
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		var p struct {
			ImportPath, Dir           string
			Module                    struct{ Path string }
			TestGoFiles, XTestGoFiles []string
		}
		if err := list.Decode(&p); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		files := map[string]string{}
		for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
			text, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				return nil, err
			}
			files[name] = string(text)
		}
		if len(files) > 0 && p.ImportPath != p.Module.Path { // The root's tests only read source files; make check runs them.
			all[strings.TrimPrefix(p.ImportPath, p.Module.Path+"/")] = files
		}
	}
	return all, nil
}

// plan returns the jobs of all stages in the order in which they start. It fails if the schedule names something that does not exist.
//
// Invariant: each package has one job that runs whatever neither its other jobs nor a soak entry name, so a test that testFunc misses still runs.
func plan(all sources, s schedule) ([]job, error) {
	var jobs []job
	unknown := maps.Clone(s)
	for _, pkg := range slices.Sorted(maps.Keys(all)) {
		delete(unknown, pkg)
		e := s.lookUp(pkg)
		rest := job{binary: &binary{stage: stageRace, pkg: pkg}, class: e.class, rank: e.rank}
		if pkg == suitePackage {
			rest.stage = stageSuite
		} else if slices.Contains(instruments(), pkg) {
			rest.stage = stageMemory
		}
		memory := job{binary: &binary{stage: stageMemory, pkg: pkg}, class: e.class, rank: len(s)}
		for _, file := range slices.Sorted(maps.Keys(all[pkg])) {
			batch := job{binary: rest.binary, name: file, class: e.class, rank: e.rank}
			for _, m := range testFunc.FindAllStringSubmatch(all[pkg][file], -1) {
				test := m[1]
				if own, named := s[pkg+" "+test]; own.class == classPlain {
					delete(unknown, pkg+" "+test)
					memory.run = append(memory.run, test)
					rest.skip = append(rest.skip, test)
				} else if own.class == classSoak {
					delete(unknown, pkg+" "+test)
					rest.skip = append(rest.skip, test)
					continue
				} else if named {
					delete(unknown, pkg+" "+test)
					jobs = append(jobs, job{binary: rest.binary, name: test, class: own.class, rank: own.rank, run: []string{test}})
					rest.skip = append(rest.skip, test)
				} else if rest.stage == stageSuite {
					batch.run, rest.skip = append(batch.run, test), append(rest.skip, test)
				}
				if rest.stage == stageRace && (measuresMemory.MatchString(m[0]) || strings.HasPrefix(all[pkg][file], "//go:build !race")) {
					memory.run = append(memory.run, test)
				}
			}
			if batch.run != nil {
				jobs = append(jobs, batch)
			}
		}
		jobs = append(jobs, rest)
		if memory.run != nil {
			jobs = append(jobs, memory)
		}
	}
	if len(unknown) > 0 {
		return nil, fmt.Errorf("schedule: no such test or package: %q", slices.Sorted(maps.Keys(unknown)))
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return a.rank - b.rank })
	return jobs, nil
}
