package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func source(tests ...string) string {
	var b strings.Builder
	for _, test := range tests {
		name, body, _ := strings.Cut(test, " ")
		fmt.Fprintf(&b, "func %s(t *testing.T) {\n\tif x {\n\t\t%s\n\t}\n}\n\n", name, body)
	}
	return b.String()
}

func TestPlan(t *testing.T) {
	all := sources{
		"fs/a": {
			"a_test.go": "func TestMain(m *testing.M) { m.Run() }\n\nfunc TestShort(t *testing.T) { f(t) }\n\n" +
				source("TestSize skip(race"+"On)", "TestSlow", "TestNoAllocs"),
			"b_test.go": "//go:build !race\n\n" + source("TestTagged"),
		},
		suitePackage: {"x_test.go": source("TestA", "TestB", "TestC"), "y_test.go": source("TestD", "TestLong")},
	}
	s, err := parseSchedule("# comment\n\nwaits server/suite TestB # why\nalone fs/a TestSlow\nsoak server/suite TestLong\n")
	if err != nil {
		t.Fatal(err)
	}
	jobs, err := plan(all, s)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, j := range jobs {
		got = append(got, fmt.Sprint(j.class, ": ", j.title(), " ", j.run, j.skip))
	}
	want := []string{
		"waits: suite server/suite TestB [TestB] []",
		"alone: race fs/a TestSlow [TestSlow] []",
		"busy: race fs/a [] [TestSlow]",
		"busy: memory fs/a [TestSize TestNoAllocs TestTagged] []",
		"busy: suite server/suite x_test.go [TestA TestC] []",
		"busy: suite server/suite y_test.go [TestD] []",
		"busy: suite server/suite [] [TestA TestB TestC TestD TestLong]",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestBadScheduleIsRefused(t *testing.T) {
	for name, text := range map[string]string{
		"unknown class":   "quick fs/a",
		"no package":      "busy",
		"unknown package": "busy fs/b",
		"unknown test":    "busy fs/a TestGone",
		"soak package":    "soak fs/a",
		"named twice":     "busy fs/a TestA\nalone fs/a TestA",
	} {
		t.Run(name, func(t *testing.T) {
			s, err := parseSchedule(text)
			if err == nil {
				_, err = plan(sources{"fs/a": {"a_test.go": source("TestA")}}, s)
			}
			if err == nil {
				t.Error("accepted")
			}
		})
	}
}
