package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// source returns a test file with a function for each "name body".
func source(funcs ...string) string {
	var b strings.Builder
	b.WriteString("package p\n\n")
	for _, f := range funcs {
		name, body, _ := strings.Cut(f, " ")
		fmt.Fprintf(&b, "func %s(t *testing.T) {\n\t%s\n}\n\n", name, body)
	}
	return b.String()
}

func sampleModule(t *testing.T) []testPackage {
	files := map[string]map[string]string{
		"fs/a": {
			"a_test.go": source("TestMain", "Testify", "TestShort", "TestSize skip(race"+"On)", "TestSlow", "TestPlain", "TestPage browsertest.Run(t)") +
				"func Example() {\n\t// Output:\n}\n\nfunc Example_compiled() {}\n",
			"b_test.go": "//go:build !race\n\n" + source("TestTagged"),
		},
		simulationPackage: {"sim_test.go": source("TestSeeds")},
		suitePackage: {
			"x_test.go": source("TestA", "TestB", "TestC", "TestOld c.downgrade()") + "func (c *cluster) downgrade() { baselineAt() }\n",
			"y_test.go": source("TestOfTheBaseline", "TestLong", "TestPackageDeb"),
		},
	}
	var all []testPackage
	for _, path := range slices.Sorted(maps.Keys(files)) {
		p, err := parsePackage(path, files[path])
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}

const sampleSchedule = `# comment

check vet test full
check lint ci
waits server/suite TestB # why
alone fs/a TestSlow
full fs/a TestSlow
plain fs/a TestPlain
race fs/a
race server/internal/sim
full server/suite
test server/suite TestA
soak server/suite TestLong
part long server/suite TestLong FAULTS=50
`

func describe(jobs []job) string {
	var b strings.Builder
	for _, j := range jobs {
		fmt.Fprintf(&b, "\n%s: %s %v", j.class, j.title(), j.tests)
		if j.skip != nil {
			fmt.Fprint(&b, " not ", j.skip)
		}
		if j.full {
			fmt.Fprint(&b, " full ", j.env)
		}
	}
	return b.String()
}

func TestPlan(t *testing.T) {
	all := sampleModule(t)
	s, err := parseSchedule(sampleSchedule)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.verify(all); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		jobs []job
		want string
	}{
		"test": {s.plan(all, tierTest), `
background: check vet []
busy: short fs/a [TestShort TestSize TestPlain Example TestTagged]
busy: short server/internal/sim [TestSeeds]
busy: suite server/suite x_test.go [TestA]`},
		"ci": {s.plan(all, tierCI), `
background: check lint []
busy: race fs/a [TestShort TestSize Example] not [TestSlow TestPlain TestPage TestTagged]
busy: suite server/suite x_test.go [TestOld]
busy: suite server/suite y_test.go [TestOfTheBaseline]`},
		"full": {s.plan(all, tierFull), `
background: check vet []
waits: suite server/suite TestB [TestB]
alone: race fs/a TestSlow [TestSlow]
busy: race fs/a [TestShort TestSize TestPage Example] not [TestSlow TestPlain TestTagged]
busy: memory fs/a [TestSize TestPlain TestTagged]
busy: memory server/internal/sim [TestSeeds]
busy: suite server/suite x_test.go [TestA TestC TestOld]
busy: suite server/suite y_test.go [TestOfTheBaseline]
busy: packages server/suite y_test.go [TestPackageDeb] full [STRAKE_SOAK=1]`},
		"a named part of soak": {s.planSoak(all, "long"), `
alone: soak server/suite TestLong [TestLong] full [STRAKE_SOAK=1 FAULTS=50]`},
	} {
		t.Run(name, func(t *testing.T) {
			if got := describe(c.jobs); got != c.want {
				t.Errorf("got%s\nwant%s", got, c.want)
			}
		})
	}
}

func TestBadScheduleIsRefused(t *testing.T) {
	all := sampleModule(t)
	for name, text := range map[string]string{
		"unknown keyword":            "quick fs/a",
		"no package":                 "busy",
		"unknown package":            "busy fs/b",
		"unknown test":               "full fs/a TestGone",
		"two classes":                "busy fs/a TestShort\nalone fs/a TestShort",
		"two tiers":                  "ci fs/a TestShort\nfull fs/a TestShort",
		"an old release too early":   "test server/suite TestOld",
		"a browser too early":        "ci fs/a TestPage",
		"a check without a tier":     "check vet",
		"a check in soak":            "check vet soak",
		"a part of an unknown test":  "part long server/suite TestGone",
		"a part with a group's name": "part suite-1 server/suite TestLong",
		"a part with a bad variable": "part long server/suite TestLong 50",
	} {
		t.Run(name, func(t *testing.T) {
			s, err := parseSchedule(text)
			if err == nil {
				err = s.verify(all)
			}
			if err == nil {
				t.Error("accepted")
			}
		})
	}
}

// TestEveryTestRuns holds the invariants of the package's comment for the module's own tests and schedule.
func TestEveryTestRuns(t *testing.T) {
	all, s, err := load("../../../..")
	if err != nil {
		t.Fatal(err)
	}
	stagesIn := func(jobs []job) map[string][]stage {
		stages := map[string][]stage{}
		for _, j := range jobs {
			for _, name := range j.tests {
				stages[j.pkg+" "+name] = append(stages[j.pkg+" "+name], j.stage)
			}
		}
		return stages
	}
	var soakJobs []job
	for _, part := range s.partNames() {
		soakJobs = append(soakJobs, s.planSoak(all, part)...)
	}
	inTest := stagesIn(s.plan(all, tierTest))
	inCI := stagesIn(s.plan(all, tierCI))
	inFull := stagesIn(s.plan(all, tierFull))
	inSoak := stagesIn(soakJobs)
	var callsBaseline, callsBrowser bool
	for _, p := range all {
		for _, c := range p.tests {
			key := c.key()
			first := s.firstTier(c)
			for _, rule := range []struct {
				what      string
				got, want bool
			}{
				{"runs in make test", inTest[key] != nil, first == tierTest},
				{"runs in .ci/run", inTest[key] != nil || inCI[key] != nil, first <= tierCI},
				{"runs in make test-full", inFull[key] != nil, first <= tierFull},
				{"runs at full size in make soak", slices.Contains(inSoak[key], stageSoak) || slices.Contains(inSoak[key], stagePackages), true},
				{"needs the race detector in make test", slices.Contains(inTest[key], stageRace), false},
				{"needs what its first tier lacks", first < c.lowestTier(), false},
			} {
				if rule.got != rule.want {
					t.Errorf("%s, whose first tier is %s, %s: %t", key, first, rule.what, rule.got)
				}
			}
			if c.needsBaseline && !strings.Contains(c.name, "Baseline") {
				callsBaseline = true
			}
			if c.needsBrowser {
				callsBrowser = true
			}
		}
	}
	if !callsBaseline || !callsBrowser {
		t.Errorf("no test is seen to call %s, or none to call %s: has one been renamed?", baselineHelper, browserHelper)
	}
}
