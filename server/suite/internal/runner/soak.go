package main

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
)

// soakGroup is a set of tests that is spread over the parts NAME-1, NAME-2 and so on.
type soakGroup struct {
	name  string
	parts int
	stage stage
	has   func(t test) bool
}

// soakGroups returns the groups for the tests that have no part of their own.
func soakGroups() []soakGroup {
	inSuite := func(t test) bool { return t.pkg == suitePackage }
	ofPackages := func(t test) bool { return inSuite(t) && strings.HasPrefix(t.name, packageTests) }
	return []soakGroup{
		{name: "process", parts: 4, stage: stageSoak, has: func(t test) bool { return !inSuite(t) }},
		{name: "race", parts: 3, stage: stageRace, has: func(t test) bool { return !inSuite(t) && !t.withoutRace && t.pkg != simulationPackage }},
		{name: "suite", parts: 12, stage: stageSoak, has: func(t test) bool { return inSuite(t) && !ofPackages(t) }},
		{name: "packages", parts: 1, stage: stagePackages, has: ofPackages},
	}
}

func (g soakGroup) partName(index int) string {
	if g.parts == 1 {
		return g.name
	}
	return fmt.Sprint(g.name, "-", index+1)
}

// partOf returns the part of a test. It depends on the test's name alone, so a new test moves no other, and the long tests of one file
// are spread out.
func (g soakGroup) partOf(t test) string {
	return g.partName(int(crc32.ChecksumIEEE([]byte(t.key())) % uint32(g.parts)))
}

// partNames returns the names of all parts of the tier soak.
func (s *schedule) partNames() []string {
	var names []string
	for _, g := range soakGroups() {
		for i := range g.parts {
			names = append(names, g.partName(i))
		}
	}
	for _, p := range s.parts {
		names = append(names, p.name)
	}
	return names
}

// planSoak returns the jobs of a part of the tier soak. They assert latencies, and so run one at a time, except under the race detector.
func (s *schedule) planSoak(all []testPackage, part string) []job {
	var jobs []job
	for _, p := range s.parts {
		if p.name == part {
			env := append([]string{"STRAKE_SOAK=1"}, p.env...)
			jobs = append(jobs, job{stage: stageSoak, pkg: p.pkg, name: p.test, tests: []string{p.test}, env: env})
		}
	}
	for _, g := range soakGroups() {
		chosen := func(t test) bool {
			hasOwnPart := g.stage != stageRace && s.hasPart(t)
			return g.partOf(t) == part && g.has(t) && !hasOwnPart
		}
		for _, p := range all {
			jobs = append(jobs, s.jobsOf(p, g.stage, chosen)...)
		}
	}
	for i := range jobs {
		j := &jobs[i]
		j.full = true
		if j.stage != stageRace {
			j.class = classAlone
		}
	}
	return jobs
}

func (s *schedule) hasPart(t test) bool {
	return slices.ContainsFunc(s.parts, func(p soakPart) bool { return p.pkg == t.pkg && p.test == t.name })
}
