package main

import (
	"errors"
	"strings"
	"testing"
)

func TestResultsOfAJob(t *testing.T) {
	exit1 := errors.New("exit status 1")
	for name, c := range map[string]struct {
		output  string // with ^ for the marker
		exitErr error
		counts  string
		fails   bool
		shown   string
	}{
		"passed and skipped": {
			output: "^=== RUN   TestA\n    log\n--- FAIL: TestOfAChild (0s)\n^--- PASS: TestA (0s)\n^=== RUN   TestB\n^--- SKIP: TestB (0s)\n^PASS\n",
			counts: "1 passed, 0 failed, 1 skipped",
		},
		"a failure shows only its own lines": {
			output: "^=== RUN   TestA\n^=== PAUSE TestA\n^=== RUN   TestB/x\n    bad\n^=== CONT  TestA\n    good\n^--- PASS: TestA (0s)\n" +
				"^=== NAME  TestB/x\nno newline^--- FAIL: TestB/x (0s)\n^--- FAIL: TestB (0s)\n^FAIL\n",
			exitErr: exit1, counts: "1 passed, 1 failed, 0 skipped", fails: true,
			shown: "    bad\nno newline--- FAIL: TestB/x (0s)\n--- FAIL: TestB (0s)\n",
		},
		"a test that has not run": {
			output: "^=== RUN   TestA\n^--- PASS: TestA (0s)\n^PASS\n",
			counts: "1 passed, 1 failed, 0 skipped", fails: true,
		},
		"a crash": {
			output:  "^=== RUN   TestA\npanic: x\n",
			exitErr: exit1, counts: "0 passed, 1 failed, 0 skipped", fails: true, shown: "panic: x\n",
		},
		"a failure after the last test": {
			output:  "^--- PASS: TestA (0s)\n^--- PASS: TestB (0s)\n^PASS\nleak\n",
			exitErr: exit1, counts: "2 passed, 1 failed, 0 skipped", fails: true, shown: "leak\n",
		},
		"a known failure": {
			output: "^--- PASS: TestA (0s)\n^=== RUN   TestB\n    known failure: why\n^--- SKIP: TestB (0s)\n^PASS\n",
			counts: "1 passed, 0 failed, 0 skipped, 1 failed as known", shown: "    known failure: why\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			tr := parseTranscript(strings.ReplaceAll(c.output, "^", marker))
			counts, err := tr.judge(job{tests: []string{"TestA", "TestB"}}, c.exitErr)
			if counts.String() != c.counts || (err != nil) != c.fails {
				t.Errorf("%v, %v", counts, err)
			}
			if shown := tr.text(); shown != c.shown {
				t.Errorf("shows %q, want %q", shown, c.shown)
			}
		})
	}
}
