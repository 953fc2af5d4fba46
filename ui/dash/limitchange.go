package dash

import (
	"context"
	"slices"
	"strconv"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin/limit"
	"github.com/strakefs/strake/ui/internal/owners"
)

// rateLimit is a rule of lctl limit_add. Its rates are per second and target.
type rateLimit struct {
	Name      string `json:"name"`
	Kind      string `json:"kind"` // uid, gid, jobid or nodemap
	Match     string `json:"match"`
	Ops       uint64 `json:"ops,omitempty"`
	Bandwidth uint64 `json:"bandwidth,omitempty"`
}

// rateLimitChange is the body of POST /api/v1/cluster/limit.
type rateLimitChange struct {
	Name      string `json:"name"`
	Kind      string `json:"kind"`
	Match     string `json:"match"`
	Ops       amount `json:"ops,omitempty"`
	Bandwidth amount `json:"bandwidth,omitempty"`
}

// rateLimitRemoval is the body of POST /api/v1/cluster/limit/remove.
type rateLimitRemoval struct {
	Name string `json:"name"`
}

// rateLimitsOf returns the limits that a process has heard of.
func rateLimitsOf(r *stats.Registry) []rateLimit {
	limits := []rateLimit{}
	for _, rule := range limit.Rules(r.Permanent()) {
		limits = append(limits, rateLimit{Name: rule.Name, Kind: string(rule.Kind), Match: printable(rule.Match), Ops: rule.Ops, Bandwidth: rule.Bandwidth})
	}
	return limits
}

// storedLimit finds a limit at the MGS of this process, which knows of a change before the process has heard of it.
func (s *Server) storedLimit(name string) (limit.Rule, bool) {
	rules := limit.Rules(limit.SettingsOf(textAt(s.opts.Registry, limit.StoredPath)))
	i := slices.IndexFunc(rules, func(r limit.Rule) bool { return r.Name == name })
	if i < 0 {
		return limit.Rule{}, false
	}
	return rules[i], true
}

func (s *Server) planLimit(c echo.Context, q *rateLimitChange, p *plan) error {
	rule := limit.Rule{Name: q.Name, Kind: limit.Kind(q.Kind), Match: q.Match}
	if err := rule.SetRates(q.Ops.text(), q.Bandwidth.text()); err != nil {
		return invalid("%v", err)
	}
	if err := owners.Resolve(c.Request().Context(), &rule); err != nil {
		return invalid("%v", err)
	}
	if err := rule.Check(); err != nil {
		return invalid("%v", err)
	}
	if have, ok := s.storedLimit(rule.Name); ok && have != rule {
		return invalid("limit %s exists (%v): remove it, or choose another name", have.Name, have)
	}
	p.add("Limit "+rule.Name, "", rule.String())
	p.Note = "It holds at each target by itself. Requests above it wait."
	words := []string{"lctl", "limit_add", rule.Name, "--" + string(rule.Kind), rule.Match}
	if rule.Ops != 0 {
		words = append(words, "--ops", strconv.FormatUint(rule.Ops, 10))
	}
	if rule.Bandwidth != 0 {
		words = append(words, "--bandwidth", q.Bandwidth.text())
	}
	p.Command = shellLine(words...)
	setting := rule.Setting()
	p.run = func(context.Context) error { return s.setPermanent(c, setting.Pattern, setting.Value) }
	return nil
}

func (s *Server) planLimitRemoval(c echo.Context, q *rateLimitRemoval, p *plan) error {
	rule, ok := s.storedLimit(q.Name)
	if !ok {
		return invalid("there is no limit %q: the Jobs page lists them", q.Name)
	}
	p.add("Limit "+rule.Name, rule.String(), "")
	p.Note = "Requests that wait for it go on at once."
	p.Command = shellLine("lctl", "limit_del", rule.Name)
	p.run = func(context.Context) error { return s.setPermanent(c, rule.Setting().Pattern, "") }
	return nil
}
