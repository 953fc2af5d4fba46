package main

import (
	"fmt"
	"slices"
	"strings"
)

// stage is one way to build and run tests.
type stage string

const (
	// stageShort is tests outside the suite, with -short and without the race detector.
	stageShort stage = "short"
	// stageRace is tests outside the suite, under the race detector.
	stageRace stage = "race"
	// stageMemory repeats without the race detector the tests that measure memory, since the detector allocates and changes sizes.
	// It also has the tests that the schedule calls plain.
	stageMemory stage = "memory"
	// stageSuite is the suite on real mounts, without the race detector.
	stageSuite stage = "suite"
	// stagePackages is the suite's tests of the .deb, the tar and the image.
	stagePackages stage = "packages"
	// stageSoak is tests at their full sizes.
	stageSoak stage = "soak"
	// stageCheck is make targets.
	stageCheck stage = "check"
)

const (
	suitePackage = "server/suite"
	// simulationPackage never runs under the race detector: it computes for long, in code that other tests run under it.
	simulationPackage = "server/internal/sim"
	// packageTests is how the names of the tests of stagePackages begin.
	packageTests = "TestPackage"
)

// job is one process.
type job struct {
	placement
	stage stage
	pkg   string   // relative to the module's root; empty in stageCheck
	name  string   // a file, a test or a make target; empty for a whole package
	tests []string // what has to report a result
	// skip, unless nil, chooses the tests by exclusion. The job then also runs tests that only a build with the race detector has.
	skip []string
	full bool // without -short
	env  []string
}

func (j job) title() string {
	return strings.Join(strings.Fields(fmt.Sprint(j.stage, " ", j.pkg, " ", j.name)), " ")
}

// stagesOf returns the stages in which a tier other than soak runs a test.
func (s *schedule) stagesOf(t test, in tier) []stage {
	first := s.firstTier(t)
	if first > in {
		return nil
	}
	// .ci/run has run the tier test before, whereas full stands alone.
	due := first == in || in == tierFull
	if t.pkg == suitePackage {
		switch {
		case !due:
			return nil
		case strings.HasPrefix(t.name, packageTests):
			return []stage{stagePackages}
		}
		return []stage{stageSuite}
	}
	var stages []stage
	canRace := !s.isPlain(t) && !t.withoutRace && t.pkg != simulationPackage
	chosenForCI := in == tierCI && (s.race[t.pkg] || s.race[t.key()])
	if canRace && (in == tierFull || chosenForCI) {
		stages = append(stages, stageRace)
	}
	switch {
	case !due:
	case in != tierFull:
		stages = append(stages, stageShort)
	case !canRace || t.measuresMemory:
		stages = append(stages, stageMemory)
	}
	return stages
}

// plan returns the jobs of a tier other than soak, in the order in which they start.
func (s *schedule) plan(all []testPackage, in tier) []job {
	var jobs []job
	for _, c := range s.checks {
		if slices.Contains(c.tiers, in) {
			jobs = append(jobs, job{placement: placement{class: classBackground, rank: c.rank}, stage: stageCheck, name: c.target})
		}
	}
	for _, p := range all {
		for _, st := range []stage{stageShort, stageRace, stageMemory, stageSuite, stagePackages} {
			chosen := func(t test) bool { return slices.Contains(s.stagesOf(t, in), st) }
			jobs = append(jobs, s.jobsOf(p, st, chosen)...)
		}
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return a.rank - b.rank })
	return jobs
}

// jobsOf groups the chosen tests of a package. A test that has a placement gets a job of its own. The others share one, in the suite
// one for each file.
func (s *schedule) jobsOf(p testPackage, st stage, chosen func(test) bool) []job {
	var jobs []job
	for _, t := range p.tests {
		if !chosen(t) {
			continue
		}
		j := job{placement: s.placementOf(p.path), stage: st, pkg: p.path}
		if own, named := s.placements[t.key()]; named {
			j.placement = own
			j.name = t.name
		} else if p.path == suitePackage {
			j.name = t.file
		}
		if st == stagePackages || st == stageSoak {
			j.full = true
			j.env = []string{"STRAKE_SOAK=1"}
		}
		i := slices.IndexFunc(jobs, func(other job) bool { return other.name == j.name })
		if i < 0 {
			i = len(jobs)
			jobs = append(jobs, j)
		}
		jobs[i].tests = append(jobs[i].tests, t.name)
	}
	for i := range jobs {
		if j := &jobs[i]; j.stage == stageRace && j.name == "" {
			j.skip = p.testsExcept(j.tests)
		}
	}
	return jobs
}

// testsExcept returns the names of the package's other tests, and never nil.
func (p testPackage) testsExcept(names []string) []string {
	others := []string{}
	for _, t := range p.tests {
		if !slices.Contains(names, t.name) {
			others = append(others, t.name)
		}
	}
	return others
}

// countTests returns how many different tests the jobs have.
func countTests(jobs []job) int {
	tests := map[string]bool{}
	for _, j := range jobs {
		for _, name := range j.tests {
			tests[j.pkg+" "+name] = true
		}
	}
	return len(tests)
}
