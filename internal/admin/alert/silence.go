package alert

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

// DefaultSilence is how long a silence lasts unless the administrator says otherwise.
const DefaultSilence = 2 * time.Hour

const (
	silenceTimeMax = 90 * 24 * time.Hour
	silencesMax    = 64
)

// Silence keeps the findings of a kind from beginning alerts. Alerts that are open still end.
type Silence struct {
	Kind admin.FindingKind `json:"kind"`
	// Subject is whole words of a finding's subject, such as a host's name, or its only target. Empty selects the whole kind.
	Subject string    `json:"subject,omitempty"`
	Until   time.Time `json:"until"`
	By      string    `json:"by,omitempty"`
}

// String names what the silence selects.
func (s Silence) String() string {
	if s.Subject == "" {
		return string(s.Kind)
	}
	return fmt.Sprintf("%s about %s", s.Kind, phrase.Printable(s.Subject))
}

// Selects reports whether the silence is for a finding.
func (s Silence) Selects(f *admin.Finding) bool {
	words := func(text string) string {
		return " " + strings.NewReplacer("(", "", ")", "", ":", " ").Replace(text) + " "
	}
	isTarget := len(f.Targets) == 1 && f.Targets[0].Name == s.Subject
	if s.Kind != f.Kind {
		return false
	}
	return s.Subject == "" || isTarget || strings.Contains(words(f.Subject), words(s.Subject))
}

func (s Silence) selectsSame(other Silence) bool {
	return s.Kind == other.Kind && s.Subject == other.Subject
}

func checkKind(kind admin.FindingKind) error {
	var names []string
	for _, known := range admin.FindingKinds() {
		names = append(names, string(known))
	}
	if slices.Contains(names, string(kind)) {
		return nil
	}
	if nearest := phrase.Nearest(string(kind), names); nearest != "" {
		return invalid("%.40q is no kind of finding; did you mean %s?", kind, nearest)
	}
	return invalid("%.40q is no kind of finding: each alert names its kind, and so does strake status --json", kind)
}

// Silences are all of a file system. Its methods return a new list, and leave the old one as it is.
type Silences []Silence

// Current returns those that have not expired.
func (all Silences) Current(now time.Time) Silences {
	return slices.DeleteFunc(slices.Clone(all), func(s Silence) bool { return !s.Until.After(now) })
}

// Add enters a silence, in place of one that selects the same.
func (all Silences) Add(s Silence, now time.Time) (Silences, error) {
	if err := checkKind(s.Kind); err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(all.Current(now), s.selectsSame)
	switch lasts := s.Until.Sub(now); {
	case lasts < time.Second || lasts > silenceTimeMax:
		return nil, invalid("a silence lasts from a second to 90 days")
	case len(s.Subject) > textMax:
		return nil, invalid("a subject has %d bytes at most", textMax)
	case len(others) >= silencesMax:
		return nil, status.Errorf(status.NoSpace, "there are %d silences, the most there can be: end one, or silence a whole kind", len(others))
	}
	return append(others, s), nil
}

// Remove ends the silence that selects the same as s.
func (all Silences) Remove(s Silence, now time.Time) (Silences, error) {
	current := all.Current(now)
	if !slices.ContainsFunc(current, s.selectsSame) {
		return nil, status.Errorf(status.NotExist, "there is no silence of %.200q: see strake alert silences", s)
	}
	return slices.DeleteFunc(current, s.selectsSame), nil
}

// hold returns the findings, with those that are silenced marked as held. A critical effect of one stands by itself then:
// who silences a dead server has not silenced the loss of files.
func (all Silences) hold(findings []admin.Finding, now time.Time) (marked []admin.Finding) {
	current := all.Current(now)
	isSilenced := func(f *admin.Finding) bool {
		return slices.ContainsFunc(current, func(s Silence) bool { return s.Selects(f) })
	}
	for _, f := range findings {
		if isSilenced(&f) {
			f.Held = true
			for _, e := range f.Effects {
				if e.Severity == admin.Critical && e.UnknownSinceMs == 0 && !isSilenced(&e) {
					marked = append(marked, e)
				}
			}
		}
		marked = append(marked, f)
	}
	return marked
}
