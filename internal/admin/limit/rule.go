package limit

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/units"
)

// Prefix begins the name of each permanent parameter that is a rule.
const Prefix = "limit."

// Kind says by what a rule selects requests.
type Kind string

// The kinds of rules.
const (
	UID     Kind = "uid"
	GID     Kind = "gid" // the primary group
	JobID   Kind = "jobid"
	Nodemap Kind = "nodemap"
)

// Bounds of a rule. At bandwidthMin the largest write waits 4 s.
const (
	opsMax       = 1_000_000_000
	bandwidthMin = 1 << 20
	bandwidthMax = 1 << 40
	matchMax     = 128
)

var validName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_-]{0,31}$`)

// Rule caps what the requests that it selects get of each target, together.
type Rule struct {
	Name string `json:"name"`
	Kind Kind   `json:"kind"`
	// Match is an id in decimal, a pattern of path.Match for a job, or a nodemap's name.
	Match string `json:"match"`
	// Ops is requests per second, and Bandwidth bytes per second. 0 is no limit.
	Ops       uint64 `json:"ops,omitempty"`
	Bandwidth uint64 `json:"bandwidth,omitempty"`
}

// CheckName refuses what cannot be the name of a rule.
func CheckName(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("%q cannot name a limit: use 1 to 32 letters, digits, _ and -, and no - in front", name)
	}
	return nil
}

// Check returns what is wrong with a rule, in words for who has typed it.
func (r Rule) Check() error {
	if err := CheckName(r.Name); err != nil {
		return err
	}
	if err := r.checkMatch(); err != nil {
		return fmt.Errorf("limit %s: %w", r.Name, err)
	}
	if r.Ops == 0 && r.Bandwidth == 0 {
		return fmt.Errorf("limit %s limits nothing: give ops, bandwidth or both", r.Name)
	}
	if r.Ops > opsMax {
		return fmt.Errorf("limit %s: ops is %d: give 1 to %d requests a second", r.Name, r.Ops, opsMax)
	}
	if r.Bandwidth != 0 && (r.Bandwidth < bandwidthMin || r.Bandwidth > bandwidthMax) {
		return fmt.Errorf("limit %s: bandwidth is %d bytes a second: give 1M to 1T", r.Name, r.Bandwidth)
	}
	return nil
}

func (r Rule) checkMatch() error {
	switch r.Kind {
	case UID, GID:
		if _, err := strconv.ParseUint(r.Match, 10, 32); err != nil {
			return fmt.Errorf("%s is %q: give a number below 4294967296", r.Kind, r.Match)
		}
		return nil
	case JobID, Nodemap:
		isText := utf8.ValidString(r.Match) && !strings.ContainsFunc(r.Match, unicode.IsControl)
		if !isText || r.Match == "" || len(r.Match) > matchMax {
			return fmt.Errorf("%s is %q: give 1 to %d bytes of printable text", r.Kind, r.Match, matchMax)
		}
		if _, err := path.Match(r.Match, ""); err != nil && r.Kind == JobID {
			return fmt.Errorf(`jobid %q is no pattern: close each [, or write \[ for the character`, r.Match)
		}
		return nil
	}
	return fmt.Errorf("it selects by %q: choose uid, gid, jobid or nodemap", r.Kind)
}

// SetRates reads the rates as a person has typed them. An empty text leaves its rate as it is.
func (r *Rule) SetRates(ops, bandwidth string) (err error) {
	if ops != "" {
		r.Ops, err = strconv.ParseUint(ops, 10, 64)
		if err != nil || r.Ops == 0 {
			return fmt.Errorf("ops is %q: give a whole number of requests a second, at least 1", ops)
		}
	}
	if bandwidth != "" {
		r.Bandwidth, err = units.Size(strings.TrimSuffix(bandwidth, "/s"), 1)
		if err != nil || r.Bandwidth == 0 {
			return fmt.Errorf("bandwidth is %q: give a size a second from 1M to 1T, such as 100M", bandwidth)
		}
	}
	return nil
}

// Setting is the permanent parameter that stores the rule.
func (r Rule) Setting() stats.Setting {
	var text string
	if r.Ops != 0 {
		text += fmt.Sprintf("ops=%d ", r.Ops)
	}
	if r.Bandwidth != 0 {
		text += fmt.Sprintf("bandwidth=%d ", r.Bandwidth)
	}
	return stats.Setting{Pattern: Prefix + r.Name, Value: text + string(r.Kind) + "=" + r.Match}
}

// Parse reads the rule of a permanent parameter.
func Parse(s stats.Setting) (Rule, error) {
	name, ok := strings.CutPrefix(s.Pattern, Prefix)
	if !ok {
		return Rule{}, errors.New("the parameter is no limit")
	}
	ops, rest := cutField(s.Value, "ops=")
	bandwidth, rest := cutField(rest, "bandwidth=")
	kind, match, _ := strings.Cut(rest, "=")
	r := Rule{Name: name, Kind: Kind(kind), Match: match}
	if err := r.SetRates(ops, bandwidth); err != nil {
		return Rule{}, err
	}
	if err := r.Check(); err != nil {
		return Rule{}, err
	}
	return r, nil
}

// cutField takes a field off the front of text, if it stands there.
func cutField(text, key string) (value, rest string) {
	after, ok := strings.CutPrefix(text, key)
	if !ok {
		return "", text
	}
	value, rest, _ = strings.Cut(after, " ")
	return value, rest
}

// StoredPath is the parameter in which the MGS lists the permanent parameters.
const StoredPath = "mgs.MGS.live.params"

// SettingsOf reads the text of StoredPath.
func SettingsOf(text string) (settings []stats.Setting) {
	for line := range strings.SplitSeq(text, "\n") {
		if name, value, ok := strings.Cut(line, "="); ok {
			settings = append(settings, stats.Setting{Pattern: name, Value: value})
		}
	}
	return settings
}

// Rules returns the valid rules among settings, in their order. It is never nil.
func Rules(settings []stats.Setting) []Rule {
	rules := []Rule{}
	for _, s := range settings {
		if r, err := Parse(s); err == nil {
			rules = append(rules, r)
		}
	}
	return rules
}

// String says whom the rule limits to what, for people.
func (r Rule) String() string {
	var rates []string
	if r.Ops != 0 {
		rates = append(rates, fmt.Sprintf("%d requests/s", r.Ops))
	}
	if r.Bandwidth != 0 {
		rates = append(rates, fmt.Sprintf("%.6g MiB/s", float64(r.Bandwidth)/(1<<20)))
	}
	return fmt.Sprintf("%s %s: %s", r.Kind, r.Match, strings.Join(rates, " and "))
}
