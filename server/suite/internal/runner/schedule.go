package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// tier is a set of tests that one command runs. Tiers are ordered by how long they take.
type tier int

const (
	tierTest tier = iota
	tierCI
	tierFull
	tierSoak
)

var tierNames = [...]string{"test", "ci", "full", "soak"}

func (t tier) String() string { return tierNames[t] }

func parseTier(name string) (tier, bool) {
	i := slices.Index(tierNames[:], name)
	return tier(i), i >= 0
}

// class says what may run beside a job.
type class string

const (
	// classBusy jobs compute. It is the class of everything that the schedule does not name.
	classBusy class = "busy"
	// classWaits jobs mostly wait for timeouts, and have slots of their own beside the busy ones.
	classWaits class = "waits"
	// classHost jobs flush or drop the caches of the whole host, which would falsify other tests. They run together, after those above.
	classHost class = "host"
	// classBackground jobs are static checks and virtual machines. They have slots of their own beside all classes above.
	classBackground class = "background"
	// classAlone jobs measure time, and run last, one at a time.
	classAlone class = "alone"
)

// placement is the class of a job, and its rank: jobs start in the order of their ranks.
type placement struct {
	class class
	rank  int
}

// check is a make target that runs as a job.
type check struct {
	target string
	tiers  []tier
	rank   int
}

// soakPart is a part of the tier soak that runs one test.
type soakPart struct {
	name, pkg, test string
	env             []string
}

// schedule is the content of .ci/schedule, whose head describes the syntax. The keys of its maps are "package" or "package Test".
type schedule struct {
	tiers      map[string]tier
	placements map[string]placement
	plain      map[string]bool // runs without the race detector, except in the tier soak
	race       map[string]bool // runs under the race detector in the tier ci
	checks     []check
	parts      []soakPart

	names []string // every key, for the check that it exists
	lines int
}

func parseSchedule(text string) (*schedule, error) {
	s := &schedule{tiers: map[string]tier{}, placements: map[string]placement{}, plain: map[string]bool{}, race: map[string]bool{}}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if err := s.add(words[0], words[1:]); err != nil {
			return nil, fmt.Errorf("schedule: %q: %w", strings.TrimSpace(line), err)
		}
		s.lines++
	}
	return s, nil
}

func (s *schedule) add(keyword string, args []string) error {
	switch keyword {
	case "check":
		return s.addCheck(args)
	case "part":
		return s.addPart(args)
	}
	if len(args) < 1 || len(args) > 2 {
		return fmt.Errorf("want a package, and optionally a test, after %s", keyword)
	}
	key := strings.Join(args, " ")
	s.names = append(s.names, key)
	if first, ok := parseTier(keyword); ok {
		return setOnce(s.tiers, key, first)
	}
	switch c := class(keyword); c {
	case classBusy, classWaits, classHost, classBackground, classAlone:
		return setOnce(s.placements, key, placement{class: c, rank: s.lines})
	case "plain":
		return setOnce(s.plain, key, true)
	case "race":
		return setOnce(s.race, key, true)
	}
	return fmt.Errorf("unknown keyword %s", keyword)
}

func setOnce[V any](m map[string]V, key string, value V) error {
	if _, twice := m[key]; twice {
		return fmt.Errorf("%s is named twice", key)
	}
	m[key] = value
	return nil
}

func (s *schedule) addCheck(args []string) error {
	if len(args) < 2 {
		return errors.New("want a make target and its tiers")
	}
	c := check{target: args[0], rank: s.lines}
	for _, name := range args[1:] {
		t, ok := parseTier(name)
		if !ok || t == tierSoak {
			return fmt.Errorf("%s is none of test, ci and full", name)
		}
		c.tiers = append(c.tiers, t)
	}
	s.checks = append(s.checks, c)
	return nil
}

func (s *schedule) addPart(args []string) error {
	if len(args) < 3 {
		return errors.New("want a name, a package, a test, and optionally variables")
	}
	p := soakPart{name: args[0], pkg: args[1], test: args[2], env: args[3:]}
	if slices.Contains(s.partNames(), p.name) {
		return fmt.Errorf("there is a part %s already", p.name)
	}
	for _, setting := range p.env {
		if !strings.Contains(setting, "=") {
			return fmt.Errorf("%s is not NAME=VALUE", setting)
		}
	}
	s.names = append(s.names, p.pkg+" "+p.test)
	s.parts = append(s.parts, p)
	return nil
}

// verify fails if the schedule names something that does not exist, or gives a test a tier that lacks what the test needs.
func (s *schedule) verify(all []testPackage) error {
	known := map[string]bool{}
	for _, p := range all {
		known[p.path] = true
		for _, t := range p.tests {
			known[t.key()] = true
			if named, ok := s.tiers[t.key()]; ok && named < t.lowestTier() {
				return fmt.Errorf("schedule: %s needs what the tier %s does not install", t.key(), named)
			}
		}
	}
	for _, name := range s.names {
		if !known[name] {
			return fmt.Errorf("schedule: no such test or package: %s", name)
		}
	}
	return nil
}

// firstTier returns the shortest tier that runs a test.
func (s *schedule) firstTier(t test) tier {
	if named, ok := s.tiers[t.key()]; ok {
		return named
	}
	if t.needsBaseline && !t.needsBrowser {
		return tierCI
	}
	return max(s.tiers[t.pkg], t.lowestTier())
}

func (s *schedule) isPlain(t test) bool { return s.plain[t.pkg] || s.plain[t.key()] }

// placementOf returns the placement of a package's jobs. Those that the schedule does not name are busy, and start after all that it names.
func (s *schedule) placementOf(pkg string) placement {
	if p, ok := s.placements[pkg]; ok {
		return p
	}
	return placement{class: classBusy, rank: s.lines}
}
