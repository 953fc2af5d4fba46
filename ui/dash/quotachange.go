package dash

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/internal/owners"
)

// QuotaChange is what becomes of an id's limits. What is nil stays; a limit of 0 is none.
type QuotaChange struct {
	// Kind is usr, grp or prj.
	Kind string
	ID   uint32
	// Default means the limits of ids without their own, not those of ID.
	Default       bool
	Space, Inodes *QuotaLimits
	// Keep marks the limits that stay although their pair is given: soft and hard of Space, then of Inodes.
	Keep [4]bool
	// SpaceGrace and InodesGrace are the kind's times in seconds.
	SpaceGrace, InodesGrace *uint64
}

// QuotaLimits are a soft and a hard limit, in bytes or inodes.
type QuotaLimits struct{ Soft, Hard uint64 }

// quotaChange is the body of PUT /api/v1/quota. A limit of 0 is none; what is left out stays.
type quotaChange struct {
	Kind   string          `json:"kind" enum:"usr,grp,prj"`
	ID     json.RawMessage `json:"id"` // a number, a name, or "default"
	Space  limitChange     `json:"space,omitempty"`
	Inodes limitChange     `json:"inodes,omitempty"`
}

type limitChange struct {
	Soft amount `json:"soft"`
	Hard amount `json:"hard"`
}

// graceChange is the body of PUT /api/v1/quota/grace.
type graceChange struct {
	Kind      string `json:"kind" enum:"usr,grp,prj"`
	SpaceSec  amount `json:"spaceSec,omitempty"`
	InodesSec amount `json:"inodesSec,omitempty"`
}

var ownerKinds = map[string]virtual.QuotaKind{"usr": virtual.QuotaUser, "grp": virtual.QuotaGroup, "prj": virtual.QuotaProject}

// owner finds whose limits are meant.
func (q *quotaChange) owner(ctx context.Context) (n QuotaChange, err error) {
	kind, known := ownerKinds[q.Kind]
	if !known {
		return n, invalid("kind is usr, grp or prj")
	}
	var text string
	if json.Unmarshal(q.ID, &text) != nil {
		text = string(q.ID)
	}
	text = strings.TrimSpace(text)
	id, err := strconv.ParseUint(text, 10, 32)
	if n = (QuotaChange{Kind: q.Kind, ID: uint32(id), Default: text == "default"}); err == nil || n.Default {
		return n, nil
	}
	if n.ID, known, err = owners.Lookup(ctx, kind, text); err == nil && !known {
		err = invalid(`the host of the MDS knows no %s %q: give a name that it knows, a number, or "default"`, strings.ToLower(phrase.OwnerKind(q.Kind)), text)
	}
	return n, err
}

// atMaster is atLeader for a change of quota, which needs no Admin.
func (s *Server) atMaster(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c echo.Context) error {
		if s.opts.SetQuota == nil || s.follows() {
			if done, err := s.atHome(c); done {
				return err
			}
		}
		return refusal(next(c))
	}
}

func (s *Server) planQuota(c echo.Context, q *quotaChange, p *plan) error {
	n, err := q.owner(c.Request().Context())
	if err == nil && n.ID == 0 && !n.Default {
		err = invalid(`id 0 has no limits: give another, or "default"`)
	}
	var old QuotaID
	if err == nil && s.opts.QuotaOf != nil {
		old, err = s.opts.QuotaOf(c.Request().Context(), n)
	}
	if err != nil {
		return err
	}
	who := phrase.Owner(n.ID, old.Name)
	if n.Default {
		who = "default"
	}
	p.Note = phrase.OwnerKind(n.Kind) + " " + who + " gets these limits at once."
	p.silent = true
	n.Space = &QuotaLimits{old.Space.Soft, old.Space.Hard}
	n.Inodes = &QuotaLimits{old.Inodes.Soft, old.Inodes.Hard}
	for i, l := range []struct {
		what  string
		given amount
		value *uint64
	}{{"Space, soft", q.Space.Soft, &n.Space.Soft}, {"Space, hard", q.Space.Hard, &n.Space.Hard},
		{"Inodes, soft", q.Inodes.Soft, &n.Inodes.Soft}, {"Inodes, hard", q.Inodes.Hard, &n.Inodes.Hard}} {
		parse := parseBytes
		say := bytesText
		used := old.Space.Used
		if i >= 2 {
			parse = parseCount
			say = countText
			used = old.Inodes.Used
		}
		given, err := readAmount(l.what, l.given, parse)
		if err != nil {
			return err
		}
		before := limitText(*l.value, say)
		n.Keep[i] = given == nil
		if given != nil {
			*l.value = *given
			if *given != 0 && *given < used {
				p.Note += fmt.Sprintf(" %s is less than the %s in use.", say(*given), say(used))
			}
		}
		p.add(l.what, before, limitText(*l.value, say))
	}
	for _, l := range []*QuotaLimits{n.Space, n.Inodes} {
		if l.Hard != 0 && l.Soft > l.Hard {
			return invalid("the soft limit would be above the hard limit: change both")
		}
	}
	if !slices.Contains(n.Keep[:], false) {
		return invalid("no limit is changed")
	}
	if n.Keep[0] && n.Keep[1] {
		n.Space = nil
	} else if n.Keep[2] && n.Keep[3] {
		n.Inodes = nil
	}
	p.run = s.quotaRun(c, n, who, p)
	return nil
}

func limitText(limit uint64, say func(uint64) string) string {
	if limit == 0 {
		return ""
	}
	return say(limit)
}

func (s *Server) planGrace(c echo.Context, q *graceChange, p *plan) (err error) {
	all := []Grace{{Kind: q.Kind}}
	if s.opts.Grace != nil {
		all, err = s.opts.Grace(c.Request().Context())
	}
	i := slices.IndexFunc(all, func(g Grace) bool { return g.Kind == q.Kind })
	if err != nil || i < 0 {
		return cmp.Or(err, invalid("kind is usr, grp or prj"))
	}
	read := func(what string, given amount, old uint64) *uint64 {
		sec, bad := readAmount(what, given, units.Seconds)
		err = cmp.Or(err, bad)
		p.add(what, secondsText(old), secondsText(*cmp.Or(sec, &old)))
		return sec
	}
	n := QuotaChange{
		Kind:        q.Kind,
		SpaceGrace:  read("Space grace", q.SpaceSec, all[i].SpaceSec),
		InodesGrace: read("Inode grace", q.InodesSec, all[i].InodesSec),
	}
	p.run = s.quotaRun(c, n, "ids", p)
	p.silent = true
	return err
}

func (s *Server) quotaRun(c echo.Context, n QuotaChange, who string, p *plan) func(context.Context) error {
	return func(ctx context.Context) error {
		if s.opts.SetQuota == nil {
			return errors.New("there is no master of quota here")
		}
		if err := s.opts.SetQuota(ctx, n); err != nil {
			return err
		}
		var parts []string
		for i, d := range p.Changes {
			if !n.Keep[i] {
				parts = append(parts, fmt.Sprintf("%s %s (was %s)", strings.ToLower(d.What), d.New, d.Old))
			}
		}
		s.note(c, "quota of "+n.Kind+" "+who, "was changed: "+strings.Join(parts, "; "))
		s.feed.quotas.forget()
		return nil
	}
}
