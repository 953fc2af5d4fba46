package dash

import (
	"encoding/json"

	"github.com/strakefs/strake/fs/fid"
)

// scrubView is a target's parameter scrub_status, which lctl scrub_status --json prints too.
type scrubView struct {
	State         string        `json:"state" enum:"idle,running,stopped,failed"`
	Yielding      bool          `json:"yielding,omitempty"`
	Error         string        `json:"error,omitempty"`
	ReadBytes     int64         `json:"read_bytes"`
	TotalBytes    int64         `json:"total_bytes"`
	Percent       int64         `json:"percent"`
	Last          *scrubPass    `json:"last,omitempty"`
	Next          string        `json:"next,omitempty"` // RFC 3339
	DamagedFiles  int64         `json:"damaged_files"`
	DamagedRanges int64         `json:"damaged_ranges"`
	Damaged       []damagedView `json:"damaged"` // the oldest finds
}

type scrubPass struct {
	Completed string `json:"completed"` // RFC 3339
}

type damagedView struct {
	Kind   string `json:"kind"`
	FID    string `json:"fid,omitempty"`
	Path   string `json:"path,omitempty"` // added by the dashboard
	Object string `json:"object,omitempty"`
	Detail string `json:"detail"`
}

// scrubOf decodes scrub_status; nil if it cannot.
func scrubOf(text string) (v *scrubView) {
	if json.Unmarshal([]byte(text), &v) != nil {
		return nil
	}
	return v
}

// withPaths returns a copy that has the paths which are known by now.
func (v *scrubView) withPaths(paths *resolver) *scrubView {
	if v == nil {
		return nil
	}
	named := *v
	named.Damaged = make([]damagedView, len(v.Damaged))
	for i, d := range v.Damaged {
		if file, err := fid.Parse(d.FID); err == nil {
			if known := paths.of(file); len(known) > 0 {
				d.Path = known[0]
			}
		}
		d.Detail = printable(d.Detail)
		named.Damaged[i] = d
	}
	return &named
}
