package admin

import (
	"cmp"
	"slices"
)

// Severity says how much trouble a state or a finding means. Its JSON key is "tone".
type Severity string

// The severities, from the least to the worst.
const (
	// OK is no trouble.
	OK Severity = "ok"
	// Hint is a state that somebody has chosen, or that is merely worth knowing.
	Hint Severity = "idle"
	// Transient passes by itself.
	Transient Severity = "busy"
	// Warning needs somebody to look. It is yellow, and lctl health exits with 1.
	Warning Severity = "warn"
	// Critical keeps work from being done. It is red, and lctl health exits with 2.
	Critical Severity = "bad"
)

// Severities returns all severities, from the least to the worst.
func Severities() []Severity { return []Severity{OK, Hint, Transient, Warning, Critical} }

// Compare is positive if s is worse than other. An unknown severity is less than all others.
func (s Severity) Compare(other Severity) int {
	all := Severities()
	return cmp.Compare(slices.Index(all, s), slices.Index(all, other))
}

// Finding is one thing that is wrong, and what to do about it. Subject and Title make a sentence.
type Finding struct {
	Severity Severity    `json:"tone"`
	Kind     FindingKind `json:"kind,omitempty"`
	Subject  string      `json:"subject"`
	Title    string      `json:"title"`
	Remedy   string      `json:"remedy"`
	// Targets are those that this one cause affects.
	Targets []Affected `json:"targets,omitempty"`
	// Effects are the findings that follow from this one.
	Effects []Finding `json:"effects,omitempty"`
	// Held says that a host in maintenance explains it, so that it is no alert.
	Held bool `json:"held,omitempty"`
	// UnknownSinceMs is the Unix time since which nobody can tell whether it still holds, and 0 for a current finding.
	UnknownSinceMs int64 `json:"unknownSinceMs,omitempty"`
}

// Unknown stands for findings that may hold, because their facts cannot be read now. An empty Kind or Subject stands for all.
type Unknown struct {
	Kind    FindingKind `json:"kind,omitempty"`
	Subject string      `json:"subject,omitempty"`
	// SinceMs is the Unix time of the last reading, and 0 if this process has had none.
	SinceMs int64 `json:"sinceMs,omitempty"`
	// Except has the subjects that are known all the same.
	Except []string `json:"except,omitempty"`
}

// Affected is a target under a finding. Name and Title make a sentence.
type Affected struct {
	Name  string `json:"name"`
	Title string `json:"title"`
}

// Finding makes a finding of this severity.
func (s Severity) Finding(kind FindingKind, subject, title, remedy string) Finding {
	return Finding{Severity: s, Kind: kind, Subject: subject, Title: title, Remedy: remedy}
}

// Sentence is the subject and the title, with a full stop.
func (f Finding) Sentence() string { return f.Subject + " " + f.Title + "." }

// Health sums findings up, for the file system or for one page of the dashboard.
type Health struct {
	Severity Severity `json:"tone"`
	// Title is one sentence.
	Title    string    `json:"title"`
	Findings []Finding `json:"findings"`
}
