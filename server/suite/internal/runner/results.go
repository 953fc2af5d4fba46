package main

import (
	"fmt"
	"strings"
)

const (
	// marker begins the lines that the testing package writes under -test.v=test2json. It tells them from what a test prints.
	marker = "\x16"
	// knownFailure begins the message with which a test skips itself after it has failed in the way that it expects.
	knownFailure = "known failure:"
)

type outcome int

const (
	passed outcome = iota + 1
	failed
	skipped
	failedAsKnown
)

// tally counts top-level tests and checks by outcome.
type tally map[outcome]int

func (t tally) String() string {
	text := fmt.Sprintf("%d passed, %d failed, %d skipped", t[passed], t[failed], t[skipped])
	if n := t[failedAsKnown]; n > 0 {
		text += fmt.Sprintf(", %d failed as known", n)
	}
	return text
}

// transcript is the output of a test binary, with each line attributed to a top-level test.
type transcript struct {
	outcomes map[string]outcome
	lines    []outputLine
}

type outputLine struct {
	test string // empty outside tests
	text string
}

func parseTranscript(output string) transcript {
	tr := transcript{outcomes: map[string]outcome{}}
	results := map[string]outcome{"PASS:": passed, "FAIL:": failed, "SKIP:": skipped}
	known := map[string]bool{}
	current := ""
	for line := range strings.Lines(output) {
		// A test's own output may lack its last newline.
		printed, framed, isFramed := strings.Cut(line, marker)
		if printed != "" {
			tr.lines = append(tr.lines, outputLine{test: current, text: printed})
			if strings.Contains(printed, knownFailure) {
				known[current] = true
			}
		}
		if !isFramed {
			continue
		}
		words := append(strings.Fields(framed), "", "", "") // such as "=== RUN TestA/case" and "--- PASS: TestA (0.01s)"
		name, _, isSubtest := strings.Cut(words[2], "/")
		current = name
		if words[0] != "---" {
			continue
		}
		result := results[words[1]]
		if result == failed {
			tr.lines = append(tr.lines, outputLine{test: name, text: framed})
		}
		if isSubtest {
			continue
		}
		if result == skipped && known[name] {
			result = failedAsKnown
		}
		tr.outcomes[name] = result
		current = ""
	}
	return tr
}

// text returns the output without that of the tests that passed or were skipped.
func (tr transcript) text() string {
	var b strings.Builder
	for _, l := range tr.lines {
		if o := tr.outcomes[l.test]; o != passed && o != skipped {
			b.WriteString(l.text)
		}
	}
	return b.String()
}

// knownFailures returns the lines in which tests report their known failures.
func (tr transcript) knownFailures() []string {
	var lines []string
	for _, l := range tr.lines {
		if _, message, ok := strings.Cut(l.text, knownFailure); ok && tr.outcomes[l.test] == failedAsKnown {
			lines = append(lines, l.test+":"+strings.TrimRight(message, "\n"))
		}
	}
	return lines
}

// judge counts the outcomes of a job whose process has ended with exitErr, and returns the job's error. A job that fails counts at least
// one failure, also if it crashed before its first test or after its last.
func (tr transcript) judge(j job, exitErr error) (tally, error) {
	counts := tally{}
	for _, o := range tr.outcomes {
		counts[o]++
	}
	err := exitErr
	for _, name := range j.tests {
		if err == nil && tr.outcomes[name] == 0 {
			err = fmt.Errorf("%s has not run", name)
		}
	}
	if err == nil && counts[failed] > 0 {
		err = fmt.Errorf("%d tests failed, but the exit status is 0", counts[failed])
	}
	if err != nil {
		counts[failed] = max(counts[failed], 1)
	} else if j.stage == stageCheck {
		counts[passed] = 1
	}
	return counts, err
}
