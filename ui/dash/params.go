package dash

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/health"
)

const (
	// maxParams is how many paths one answer of /api/v1/params holds, maxParamText how much of a text.
	maxParams    = 1000
	maxParamText = 16 << 10
)

// paramsView is the JSON of /api/v1/params.
type paramsView struct {
	AtMs      int64         `json:"atMs"`
	Pattern   string        `json:"pattern"`
	More      bool          `json:"more"` // there are more than are listed
	Params    []paramView   `json:"params"`
	Permanent []settingView `json:"permanent"`
}

// paramView is a path of a process's tree with what lctl get_param prints for it.
type paramView struct {
	health.Origin
	Path     string `json:"path"`
	Kind     string `json:"kind"`
	Help     string `json:"help,omitempty"`
	Value    string `json:"value"`
	Writable bool   `json:"writable"`
}

type settingView struct {
	Pattern string `json:"pattern"`
	Value   string `json:"value"`
}

// getParams answers with what matches in one process: this one, or the one named.
func (s *Server) getParams(c echo.Context) error {
	if done, err := s.elsewhere(c); done {
		return err
	}
	v := paramsView{AtMs: time.Now().UnixMilli(), Pattern: c.QueryParam("pattern"), Params: []paramView{}, Permanent: []settingView{}}
	me := health.Origin{Node: s.feed.ownName()}
	err := s.opts.Registry.Walk(v.Pattern, func(e stats.Entry) error {
		if len(v.Params) == maxParams {
			v.More = true
			return errEnough
		}
		text := printableLines(e.Text())
		if len(text) > maxParamText {
			text = strings.ToValidUTF8(text[:maxParamText], "") + "…"
		}
		v.Params = append(v.Params, paramView{Origin: me, Path: e.Path, Kind: e.Kind.String(), Help: e.Help, Value: text, Writable: e.Writable()})
		return nil
	})
	if errors.Is(err, stats.ErrPattern) {
		return echo.NewHTTPError(http.StatusBadRequest, err.Error())
	}
	if err != nil && !errors.Is(err, errEnough) {
		return err
	}
	for _, p := range s.opts.Registry.Permanent() {
		v.Permanent = append(v.Permanent, settingView{p.Pattern, printable(p.Value)})
	}
	return fresh(c, v)
}
